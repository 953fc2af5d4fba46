package osp

import (
	"context"
	"errors"
	"sync"

	"github.com/strakefs/strake/fs/layout"
)

var errSick = errors.New("its disk hangs or is very slow")

// SetAway passes on the MGS's report that an OST's disk is sick. The OST counts as down meanwhile, although it is connected.
func (s *Set) SetAway(index layout.OSTIndex, away bool) {
	o := s.find(index)
	if o == nil || o.sick.Swap(away) == away {
		return
	}
	if away {
		o.down(errSick)
	}
	wake(o.spaceWake) // The reply to a STATFS brings it up again, or undoes one that has overtaken this call.
}

// SetGivenUp says whether the OST has been down for so long that its copies are rebuilt elsewhere. No new file waits for it then.
func (o *OSP) SetGivenUp(givenUp bool) {
	if o.givenUp.Swap(givenUp) != givenUp {
		o.set.notify()
	}
}

// SetMaintenance says whether the OST's host is about to be stopped. New objects then go to it only where no other OST will do.
func (o *OSP) SetMaintenance(on bool) { o.maintenance.Store(on) }

// InMaintenance is what SetMaintenance has said last.
func (o *OSP) InMaintenance() bool { return o.maintenance.Load() }

// presence lets calls end when their OST goes down. The zero value is of one that has not.
type presence struct {
	mu     sync.Mutex
	ctx    context.Context    // guarded by mu
	cancel context.CancelFunc // guarded by mu
}

// current returns a context that has ended, or ends, when the OST is down.
func (p *presence) current() context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx == nil {
		p.ctx, p.cancel = context.WithCancel(context.Background())
	}
	return p.ctx
}

// setUp returns whether the OST was up before.
func (o *OSP) setUp(up bool) (was bool) {
	p := &o.presence
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx == nil || (up && p.ctx.Err() != nil) {
		p.ctx, p.cancel = context.WithCancel(context.Background())
	}
	if !up {
		p.cancel()
	}
	return o.up.Swap(up)
}

// whileUp returns a context that also ends when the OST is down.
func (o *OSP) whileUp(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(o.presence.current(), cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}
