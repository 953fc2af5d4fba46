package osp

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/server/internal/incarnation"
)

// This file polls the OSTs of one server with one request.

// pollLimit is how long a poll may take before its OSTs are asked one by one.
const pollLimit = 500 * time.Millisecond

// relayer is a Remote that takes replies which have come by another one, as an rpc.Import.
type relayer interface {
	Relayed(instance uint64, transno, committed wire.Transno)
}

// export names this MDT's export on an OST with wire.FeaturePoll.
type export struct{ instance, generation uint64 }

// pollState is an OST's part in the polls.
type pollState struct {
	export  atomic.Pointer[export] // nil: the OST cannot be polled
	process atomic.Pointer[string] // equal for OSTs with the same addresses
	// space and proof say that the last poll has done the work of statfsLoop and of proveLoop.
	space, proof atomic.Bool
	replies      chan *wirepb.StatfsReply // for statfsLoop; capacity 1
}

func (p *pollState) connected(r *wirepb.ConnectReply) {
	if wire.Features(r.GetFeatures()).Has(wire.FeaturePoll) {
		p.export.Store(&export{r.Instance, r.Generation})
	} else {
		p.export.Store(nil)
	}
}

// pollLoop polls every server that has several OSTs which are up.
func (s *Set) pollLoop() {
	for round := 0; ; round++ {
		select {
		case <-cadence.Next(s.o.StatfsEvery):
		case <-s.ctx.Done():
			return
		}
		servers := make(map[string][]*OSP)
		for _, o := range s.list() {
			if o.poll.export.Load() == nil || !o.up.Load() || !o.reachable() {
				o.polled(nil, nil)
				continue
			}
			process := *o.poll.process.Load()
			servers[process] = append(servers[process], o)
		}
		var polls sync.WaitGroup
		for _, osts := range servers {
			for part := range slices.Chunk(osts, wire.StatfsOSTsMax) {
				polls.Go(func() { pollServer(s.ctx, part, round) })
			}
		}
		polls.Wait()
	}
}

// pollServer polls OSTs of one server. They take turns in carrying the request, so that a bad connection spoils few polls.
func pollServer(ctx context.Context, osts []*OSP, round int) {
	if len(osts) == 1 {
		osts[0].polled(nil, nil)
		return
	}
	q := new(wirepb.StatfsRequest)
	for _, o := range osts {
		q.Polls = append(q.Polls, o.pollRequest())
	}
	ctx, cancel := context.WithTimeout(ctx, pollLimit)
	defer cancel()
	var reply wirepb.StatfsReply
	results := make(map[uint32]*wirepb.OstPolled, len(osts))
	if osts[round%len(osts)].do(ctx, &rpc.Request{Op: wire.OpStatfs, Body: q, Reply: &reply}) == nil {
		for _, r := range reply.Polled {
			results[r.Index] = r
		}
	}
	for i, o := range osts {
		o.polled(q.Polls[i], results[uint32(o.index)])
	}
}

func (o *OSP) pollRequest() *wirepb.OstPoll {
	p := &wirepb.OstPoll{Index: uint32(o.index)}
	if x := o.poll.export.Load(); x != nil {
		p.Instance = x.instance
		p.Generation = x.generation
	}
	if o.proofs.begun.Load() && o.mayProve() {
		mdt, stored := o.set.positions.committed(o.index)
		p.Prove = &wirepb.ProveRequest{Mdt: mdt.Wire(), Ost: stored.Wire()}
	}
	return p
}

// polled takes the result of a poll, which is nil if the OST had no part in it or has not replied. A loop whose work has come back to it is woken.
func (o *OSP) polled(p *wirepb.OstPoll, r *wirepb.OstPolled) {
	remote, relays := o.remote.(relayer)
	hasSpace := relays && r.GetSpace() != nil
	if hasSpace {
		remote.Relayed(p.Instance, wire.Transno(r.Transno), wire.Transno(r.LastCommitted))
		select {
		case o.poll.replies <- r.Space:
		default: // statfsLoop is busy with a request of its own.
		}
	}
	if o.poll.space.Swap(hasSpace) && !hasSpace {
		wake(o.spaceWake)
	}
	hasProof := hasSpace && o.takeRoutineProof(p.Prove, r.Prove)
	if o.poll.proof.Swap(hasProof) && !hasProof {
		wake(o.proofs.wake)
	}
}

// takeRoutineProof notes the position of an OST that is current and has not restarted, and reports whether it was one. Either message may be nil.
func (o *OSP) takeRoutineProof(q *wirepb.ProveRequest, r *wirepb.ProveReply) bool {
	if q == nil || r == nil || r.Rollback != 0 || o.proofs.outdated.Load() {
		return false
	}
	return r.Ost.GetIncarnation() == q.Ost.GetIncarnation() && o.set.positions.advance(o.index, incarnation.FromWire(r.Ost))
}

// awaitStatfs waits until statfsLoop has to send a request, and meanwhile takes in the results of polls. It returns false when the OST's loops end.
func (o *OSP) awaitStatfs() bool {
	for {
		select {
		case r := <-o.poll.replies:
			if !o.up.Load() || !o.reachable() || o.sick.Load() { // Only its own reply brings an OST up.
				return true
			}
			o.tell(r)
		case <-cadence.Next(o.set.o.StatfsEvery):
			if !o.poll.space.Load() || !o.reachable() {
				return true
			}
		case <-o.spaceWake:
			return true
		case <-o.ctx.Done():
			return false
		}
	}
}

// awaitProve waits until proveLoop has to send a request. It returns false when the OST's loops end.
func (o *OSP) awaitProve() bool {
	for {
		select {
		case <-cadence.Next(proveEvery):
			if !o.poll.proof.Load() {
				return true
			}
		case <-o.proofs.wake:
			return true
		case <-o.ctx.Done():
			return false
		}
	}
}
