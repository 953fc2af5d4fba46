package osp

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// candidate is the OST as Choose sees it now.
func (o *OSP) candidate() Candidate {
	c := Candidate{
		Index: o.index, Up: o.up.Load() && o.reachable(), Full: o.full.Load(), Deactivated: o.switchedOff(), Poor: o.degraded.Load() || o.barren.Load(),
		Leaving: o.deactivated.Load(), givenUp: o.givenUp.Load(),
	}
	c.Poor = c.Poor || o.maintenance.Load()
	if s := o.space.Load(); s != nil {
		c.AvailBytes = s.AvailBytes
	}
	o.mu.Lock()
	c.Ready = o.readyLocked()
	if c.Ready == 0 && !o.dry {
		o.dry = true
		wake(o.createWake)
	}
	o.mu.Unlock()
	return c
}

func (o *OSP) readyLocked() int { return int(o.last+1-o.cursor) + len(o.freed) }

// take hands out one object id; false if none is ready.
func (o *OSP) take() (uint64, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var id uint64
	switch {
	case o.deactivated.Load(): // since it was chosen
		return 0, false
	case len(o.freed) > 0:
		id = o.freed[len(o.freed)-1]
		o.freed = o.freed[:len(o.freed)-1]
	case o.cursor <= o.last:
		id = o.cursor
		o.cursor++
	default:
		return 0, false
	}
	o.top = max(o.top, id)
	o.handed++
	o.reserved.Add(1)
	if uint64(o.readyLocked()) < o.batch/2 {
		wake(o.createWake)
	}
	return id, true
}

// putBack makes an id that was not used available again.
func (o *OSP) putBack(id uint64) {
	o.mu.Lock()
	o.freed = append(o.freed, id)
	o.mu.Unlock()
}

// require has the OST make objects until n are ready at once.
func (o *OSP) require(n uint64) {
	o.mu.Lock()
	o.least = max(o.least, n)
	o.mu.Unlock()
	wake(o.createWake)
}

// createLoop keeps objects ready. It begins when recovery has ended, with the orphans.
func (o *OSP) createLoop() {
	select {
	case <-o.set.recovered:
	case <-o.ctx.Done():
		return
	}
	for {
		var err error
		if !o.cleaned.Load() {
			if err = o.survey(o.ctx); err == nil {
				o.cleaned.Store(true)
				o.set.notify()
				o.loops.Go(o.sweepLoop)
			}
		}
		if err == nil {
			err = o.confirm(o.ctx)
		}
		for err == nil && o.low() {
			err = o.refill(o.ctx)
		}
		if o.ctx.Err() != nil {
			return
		}
		o.barren.Store(err != nil)
		if err != nil {
			o.refused(err)
			o.set.o.Log.Warn("making objects ahead", "ost", o.name, "err", err)
			if !o.pause(retryEvery) {
				return
			}
			continue
		}
		select {
		case <-o.createWake:
		case <-o.ctx.Done():
			return
		}
	}
}

// doubt notes that the OST has connected anew: it may be an older copy of itself, which lacks objects that it has made.
func (o *OSP) doubt() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.given = o.cursor - 1
	for _, id := range o.freed {
		o.given = min(o.given, id-1)
	}
	o.doubted.Store(true)
}

// confirm has an OST that is doubted make the objects again that count as ready here, if it lacks them. Those that were given out before stay
// missing: empty ones would hide the loss from readers and from a check.
func (o *OSP) confirm(ctx context.Context) error {
	if !o.doubted.Swap(false) {
		return nil
	}
	o.mu.Lock()
	given, last := o.given, o.last
	o.mu.Unlock()
	if given == last {
		return nil
	}
	if _, err := o.precreate(ctx, &wirepb.PrecreateRequest{Group: o.set.o.Group, Used: given, Upto: last}); err != nil {
		o.doubted.Store(true)
		return fmt.Errorf("objects %d to %d: %w", given+1, last, err)
	}
	return nil
}

// low reports whether it is time to make more objects.
func (o *OSP) low() bool {
	if o.full.Load() || o.switchedOff() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	ready := uint64(o.readyLocked())
	return ready <= o.batch/2 || ready < o.least
}

// refill makes one batch more. The batch doubles when it was nearly used up before the OST, though it did what it was
// asked, had the next one ready; it grows fourfold when creates had to wait.
func (o *OSP) refill(ctx context.Context) error {
	o.mu.Lock()
	batch, least, given := o.batch, o.least, o.given
	upto := o.last + max(batch, least-min(least, uint64(o.readyLocked())))
	o.mu.Unlock()
	last, err := o.precreate(ctx, &wirepb.PrecreateRequest{Group: o.set.o.Group, Used: given, Upto: upto})
	if err != nil {
		return fmt.Errorf("objects up to %d: %w", upto, err)
	}
	o.mu.Lock()
	if last <= o.last {
		was := o.last
		o.mu.Unlock()
		return status.Errorf(status.Protocol, "the OST was asked for objects up to %d, has %d, and answers %d", upto, was, last)
	}
	switch {
	case o.handed > 0 && o.readyLocked() == 0:
		o.batch = min(4*batch, o.set.o.CreateMax)
	case uint64(o.readyLocked()) < batch/4 && o.handed > 0:
		o.batch = min(2*batch, o.set.o.CreateMax)
	}
	o.last, o.dry = last, false
	if o.least == least && uint64(o.readyLocked()) >= least {
		o.least = 0
	}
	o.mu.Unlock()
	o.set.notify()
	return nil
}

func (o *OSP) precreate(ctx context.Context, m *wirepb.PrecreateRequest) (uint64, error) {
	reply := &wirepb.PrecreateReply{}
	err := o.do(ctx, &rpc.Request{Op: wire.OpPrecreate, Body: m, Reply: reply})
	if errors.Is(err, context.Canceled) {
		return 0, err
	}
	return reply.Last, err
}
