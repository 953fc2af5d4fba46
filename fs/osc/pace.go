package osc

import (
	"context"
	"sync/atomic"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file keeps a user whom the OST delays for a rate limit from holding up the mount's other users. That user's requests take turns before
// they take a slot, its writes have senders of their own, and its writers do not fill the cache.
//
// Invariant: a recall waits here only for requests under locks that are at the OST, which delays none of this client's while a lock is recalled.

// pacers has one pacer for requests under a lock, and one for those that may wait for a recall.
type pacers struct {
	locked, lockless pacer
	urging           atomic.Bool // the request of Urge is in flight
}

type pacer struct{ fair.Pacer }

// Yields implements rpc.Yielder.
func (p *pacer) Yields(r *rpc.Request) bool { return p.Active() && p.Lane(flowOf(r)) != nil }

// note takes the outcome of a request.
func (p *pacer) note(r *rpc.Request) {
	if r.Limited || p.Active() {
		p.Note(flowOf(r), r.Limited)
	}
}

func (p *pacers) of(lockless bool) *pacer {
	if lockless {
		return &p.lockless
	}
	return &p.locked
}

// laneOf returns the lane of a job's requests, or nil if they are not paced.
func (p *pacers) laneOf(j *Job, lockless bool) *fair.Lane {
	pacer := p.of(lockless)
	if !pacer.Active() {
		return nil
	}
	return pacer.Lane(j.flow())
}

// admit makes a paced writer wait for the writes that it has under way, before it adds to the cache.
func (p *pacers) admit(ctx context.Context, j *Job) error {
	lane := p.laneOf(j, false)
	if lane == nil {
		return nil
	}
	handover.WillWait(ctx)
	return lane.Pass(ctx)
}

func flowOf(r *rpc.Request) fair.Flow {
	m, ok := r.Body.(interface{ GetObject() *wirepb.Object })
	if !ok {
		return fair.Flow{}
	}
	return fair.NewFlow(m.GetObject().GetUser(), m.GetObject().GetJob())
}

// doUnder is do for a read or write under the lock that the OST knows as remote; 0 is a loose one.
func (c *OSC) doUnder(ctx context.Context, remote uint64, r *rpc.Request) error {
	if c.o.Unpaced != nil && c.o.Unpaced() {
		return c.doInTurn(ctx, remote, r)
	}
	lockless := remote == 0 && c.locks != nil
	pacer := c.pacers.of(lockless)
	if !pacer.Yields(r) {
		r.Yielder = pacer
		err := c.doInTurn(ctx, remote, r)
		r.Yielder = nil
		if err != rpc.ErrYielded {
			pacer.note(r)
			return err
		}
		if r.Op == wire.OpWrite {
			l := &c.lines[lineIndex(lockless)]
			c.excuseSender(l, 1)
			defer c.excuseSender(l, -1)
		}
	}
	if lane := pacer.Lane(flowOf(r)); lane != nil {
		handover.WillWait(ctx)
		if err := pacer.Enter(ctx, lane); err != nil {
			return err
		}
		defer pacer.Leave(lane)
	}
	err := c.doInTurn(ctx, remote, r)
	pacer.note(r)
	return err
}

// excuseSender counts n more senders of a line as waiting in a lane, so that others take their place.
func (c *OSC) excuseSender(l *line, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.excused += n
	if l.queue.n > 0 {
		c.startSenderLocked(l)
	}
}

// Urge tells the OST that a recall of another target, or a stop, may be waiting for this client's requests, so that no rate limit delays
// them for a while. It does not wait.
func (c *OSC) Urge() {
	c.monitor.mu.Lock()
	defer c.monitor.mu.Unlock()
	if c.monitor.closed || c.figs.inFlight.Load() == 0 || c.pacers.urging.Swap(true) {
		return
	}
	c.wg.Go(func() {
		defer c.pacers.urging.Store(false)
		// After an error, the recall's next prolong urges again.
		_ = c.o.Import.Do(&c.life, &rpc.Request{Op: wire.OpProlong, Body: &wirepb.ProlongRequest{Urgent: true}})
	})
}
