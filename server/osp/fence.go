package osp

import (
	"context"
	"fmt"
	"strings"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// fenceState is what an OST has replied to the last CONNECT.
type fenceState uint8

const (
	fenceUnknown fenceState = iota
	// fenceMissing: the OST is of a version without the fence.
	fenceMissing
	// fenceHeld: the OST has stored this MDT's epoch.
	fenceHeld
	// fenceLost: the OST serves another MDT.
	fenceLost
)

// fence is the MDT's side of one OST's fence.
type fence struct {
	state fenceState
	// epoch is what CONNECT states, and refusedBy the OST's epoch at its last refusal.
	epoch, refusedBy uint64
	// accepted says that the OST has served this start of the MDT. Whoever has a higher epoch there has therefore started later.
	accepted bool
}

// step takes in the reply to a CONNECT.
func (f *fence) step(r *wirepb.ConnectReply, alone bool) {
	switch {
	case r.FencedBy != 0 && alone && !f.accepted: // The start count has come from an older backup or copy.
		f.state = fenceUnknown
		f.epoch = max(f.epoch, r.FencedBy+1)
	case r.FencedBy != 0:
		f.state = fenceLost
		f.refusedBy = r.FencedBy
	case f.epoch != 0 && wire.Features(r.Features).Has(wire.FeatureFence):
		f.state = fenceHeld
		f.accepted = true
	default:
		f.state = fenceMissing
		f.accepted = true
	}
}

func (s *Set) alone() bool { return s.o.Alone == nil || s.o.Alone() }

func (o *OSP) currentFence() fence {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.fence
}

func (o *OSP) prepareConnect(r *wirepb.ConnectRequest) {
	r.Epoch = o.currentFence().epoch
	r.Group = o.set.o.Group
	r.Proof = o.proof()
	if !o.set.alone() {
		r.Features |= uint64(wire.FeatureFence)
	}
}

// checkConnect refuses a connection that must not be used. The import logs the error once and keeps trying, while requests wait.
func (o *OSP) checkConnect(r *wirepb.ConnectReply) error {
	if err := o.checkVerdict(r); err != nil {
		return err
	}
	s, alone := o.set, o.set.alone()
	o.mu.Lock()
	o.fence.step(r, alone)
	f := o.fence
	o.mu.Unlock()
	s.notify()
	switch {
	case f.state == fenceUnknown:
		return status.Errorf(status.Again, "%s has seen a later start of %s, as after a restore: going on with epoch %d", o.name, s.o.Name, f.epoch)
	case f.state == fenceLost:
		if !alone && s.o.Superseded != nil {
			s.o.Superseded(o.name)
		}
		return status.Errorf(status.Stale, "%s serves another %s (epoch %d, this one has %d): if two copies of the MDT run, stop one and restart the other",
			o.name, s.o.Name, f.refusedBy, f.epoch)
	case f.state == fenceMissing && !alone:
		return o.errTooOld()
	}
	o.quotaSerial.Store(r.QuotaSerial)
	return nil
}

func (o *OSP) errTooOld() error {
	return status.Errorf(status.NotSupport, "%s is too old for a replicated MDT: upgrade strake on its OSS", o.name)
}

// do sends a request to the OST, unless that lacks the fence and the MDT has become replicated since it connected.
func (o *OSP) do(ctx context.Context, r *rpc.Request) error {
	if o.currentFence().state == fenceMissing && o.reachable() && !o.set.alone() {
		if c, ok := o.remote.(reconnecter); ok {
			c.Reconnect() // From now on checkConnect keeps it out.
		}
		return o.errTooOld()
	}
	return o.remote.Do(ctx, r)
}

// Fenced waits until every OST has stored this MDT's epoch, or ctx ends; the error then names the others and wraps ctx's. A deactivated OST
// that is away is not waited for, since it may be gone for good.
//
// highestEpoch, which comes with an error too, is the highest that this MDT has stated or was refused by. It exceeds Options.Starts after a
// restore. The next start of a replicated MDT needs a start count above it.
func (s *Set) Fenced(ctx context.Context) (highestEpoch uint64, err error) {
	for {
		changed := s.watch()
		highest, obstacles := s.surveyFences()
		if len(obstacles) == 0 {
			return highest, nil
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return highest, status.Errorf(status.Stopping, "%s is stopping", s.o.Name)
		case <-ctx.Done():
			return highest, fmt.Errorf("%s (%w)", strings.Join(obstacles, "; "), ctx.Err())
		}
	}
}

// namesMax bounds the OSTs that one sentence of an error names, so that the advice fits into a reply.
const namesMax = 8

// surveyFences returns the highest epoch known, and a sentence for each kind of OST that Fenced waits for.
func (s *Set) surveyFences() (highest uint64, obstacles []string) {
	highest = s.o.Starts
	var names [fenceLost + 1][]string
	for _, o := range s.list() {
		f := o.currentFence()
		highest = max(highest, f.epoch, f.refusedBy)
		if f.state == fenceLost || (f.state != fenceHeld && (o.up.Load() || !o.switchedOff())) {
			names[f.state] = append(names[f.state], o.name)
		}
	}
	for state, format := range [...]string{
		fenceUnknown: "no reply from %s: start the OSS or, if it is gone for good, run 'lctl set_param -P osp.<OST>-*.active=0'",
		fenceMissing: "the version of %s is too old for a replicated MDT: upgrade strake on the OSS",
		fenceLost:    "another MDT has taken over %s: if two copies of the MDT run, stop one and restart the other",
	} {
		list := names[state]
		if more := len(list) - namesMax; more > 0 {
			list = append(list[:namesMax], fmt.Sprintf("and %d more", more))
		}
		if len(list) > 0 {
			obstacles = append(obstacles, fmt.Sprintf(format, strings.Join(list, ", ")))
		}
	}
	return highest, obstacles
}
