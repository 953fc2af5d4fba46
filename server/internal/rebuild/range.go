package rebuild

import (
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"golang.org/x/sync/errgroup"
)

// heldRange is rangeBytes of a stripe.
type heldRange struct {
	start uint64
	// whole holds all of the objects, so that their sizes stand still. start is 0 then.
	whole bool
	// direct says that the OSTs fetch the blocks from each other. Otherwise the MDS relays them.
	direct bool
	// holds are in the order of pass.members, and file was read with all of them held.
	holds  []hold
	file   *heal.File
	copied uint64
}

// next is where the next range with data may begin.
func (r *heldRange) next() uint64 {
	next := uint64(extent.EOF)
	for _, h := range r.holds {
		next = min(next, h.state.Next)
	}
	return max(r.start+rangeBytes, next&^(rangeBytes-1))
}

// describe asks the first count copies for their blocks, in parallel. A reply also proves that its hold has lasted
// until all were granted.
func (r *heldRange) describe(verb wirepb.HealRequest_Verb, count int, uncached bool) ([]blockMap, error) {
	copies := make([]blockMap, len(r.holds))
	var all errgroup.Group
	for i, h := range r.holds {
		copies[i].syncing = !inSync(h.Copy)
		if i < count {
			all.Go(func() error {
				reply, err := h.heal(&wirepb.HealRequest{
					Verb: verb, Hold: h.number, Start: r.start, End: r.start + rangeBytes, Uncached: uncached,
				})
				if err == nil && len(reply.Kinds) > rangeBytes/blockBytes {
					return status.Errorf(status.Protocol, "%s describes %d blocks of one range",
						h.link.Name(), len(reply.Kinds))
				}
				copies[i].kinds = reply.GetKinds()
				copies[i].digests = reply.GetDigests()
				return err
			})
		}
	}
	return copies, all.Wait()
}

// raiseError asks for pass.raise, which cannot be done while holds are held. primary says that the first member is to
// be written too.
type raiseError struct{ primary bool }

func (raiseError) Error() string { return "a copy must not be overwritten yet" }

// equalize makes the members equal in a range.
func (p *pass) equalize(r *heldRange) error {
	if p.kind == passCopy && r.holds[1].state.Next >= r.start+rangeBytes {
		// The target is empty here, so nothing needs to be read twice. If the source is damaged, its digests tell where.
		if err := p.equalizeBy(r, wirepb.HealRequest_MAP, 1); !errors.Is(err, status.IO) {
			return err
		}
	}
	return p.equalizeBy(r, wirepb.HealRequest_DIGEST, len(r.holds))
}

func (p *pass) equalizeBy(r *heldRange, verb wirepb.HealRequest_Verb, count int) error {
	copies, err := r.describe(verb, count, p.kind == passRepair)
	// An object grows last, because a write below a size that is on disk waits for a commit.
	shrinks := slices.ContainsFunc(r.holds, func(h hold) bool { return h.state.Size > r.holds[0].state.Size })
	if err == nil && r.whole && shrinks {
		err = p.resize(r)
	}
	if err != nil {
		return err
	}
	for _, f := range diff(copies) {
		switch {
		case f.from == noSource:
			p.lost.Store(true)
		case p.kind == passRepair && !f.damaged:
		case !p.mayOverwrite(r, f.to):
			return raiseError{f.to == 0}
		default:
			if err := p.apply(r, f); err != nil {
				return err
			}
		}
	}
	if r.whole && !shrinks {
		return p.resize(r)
	}
	return nil
}

// mayOverwrite reports whether no client can rely on a member for a write that the others have missed.
func (p *pass) mayOverwrite(r *heldRange, member int) bool {
	_, c := r.file.Layout.FindCopy(p.members[member].Stripe)
	return !inSync(*c) || !r.file.Layout.Unsettled || c.Since > p.file.Layout.Gen
}

// resize gives all members the size and mtime of the first. From then on the clients keep them equal.
func (p *pass) resize(r *heldRange) error {
	want := r.holds[0].state
	for i, h := range r.holds {
		if h.state.Size == want.Size && h.state.MtimeSec == want.MtimeSec && h.state.MtimeNsec == want.MtimeNsec {
			continue
		}
		if h.state.Size != want.Size && !p.mayOverwrite(r, i) {
			return raiseError{}
		}
		request := &wirepb.HealRequest{
			Verb: wirepb.HealRequest_RESIZE, Hold: h.number, Start: want.Size, MtimeSec: want.MtimeSec,
			MtimeNsec: want.MtimeNsec,
		}
		if _, err := h.heal(request); err != nil {
			return err
		}
	}
	return nil
}

// apply carries out a fix. Its requests state no mtime, and so leave that of the object alone.
func (p *pass) apply(r *heldRange, f fix) (err error) {
	from := r.holds[f.from]
	to := r.holds[f.to]
	ext := f.extent(r.start)
	defer func() {
		if err == nil && f.damaged {
			p.repaired.Add(int64(f.end - f.first))
			if inSync(to.Copy) { // A stale copy lacks blocks for other reasons than its disk, such as a rollback.
				p.copier.countRepair(to.link.Name(), int64(f.end-f.first))
			}
		}
	}()
	if p.kind == passRepair && min(from.state.Size, ext.End) != min(to.state.Size, ext.End) {
		return fmt.Errorf("its copies on %s and %s differ in size", from.link.Name(), to.link.Name())
	}
	if f.hole {
		err := to.link.do(&rpc.Request{
			Op:   wire.OpPunch,
			Body: &wirepb.PunchRequest{Object: to.object, Lock: to.number, Start: ext.Start, End: ext.End},
		})
		if !errors.Is(err, status.NotSupport) {
			return err
		}
	}
	transport := p.relay
	if r.direct {
		transport = p.fetch
	}
	n, err := transport(from, to, ext, r.file)
	if err != nil {
		return err
	}
	r.copied += uint64(n)
	if p.kind == passCopy {
		p.copier.files.Copied(r.file.FID, int64(n))
	}
	p.copier.counters.copied.Add(int64(n))
	return nil
}
