package ost

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/target"
)

const (
	// holdTimeDefault is how long a hold outlives its last request. Clients wait so long for an MDS that has frozen.
	holdTimeDefault = 8 * time.Second
	// holdPoll is how long a HOLD waits before it replies that it is waiting: the MDT has few requests in flight, and precreates need one.
	holdPoll = 50 * time.Millisecond
	// holdsMax bounds the holds of one export.
	holdsMax = 4096
)

// rangeHold is a local lock that an MDT keeps across requests. A goroutine waits for the lock, and gives it back when the hold ends.
type rangeHold struct {
	wanted
	cancel  context.CancelFunc
	ended   <-chan struct{}
	decided chan struct{} // closed when the lock is granted, or err is set
	err     error
	lease   *time.Timer
	// capability is nil unless the hold is shared.
	capability []byte
	// users are the requests that run under the hold. They join with peer.mu held, while the hold is in peer.holds.
	users sync.WaitGroup
}

// serveHold starts a hold or finds it, and returns it if it is granted.
func (o *OST) serveHold(e *env.Env, x *target.Export, c *rpc.Call, m *wirepb.HealRequest, id fid.ObjectID) (*rangeHold, error) {
	p := peerOf(x)
	w := wanted{id: id, ext: extent.Extent{Start: m.Start, End: m.End}, write: m.Write, lock: m.Hold}
	if w.ext.Empty() || w.lock == 0 {
		return nil, status.Errorf(status.Invalid, "%s: hold %d of bytes %v", o.o.Name, w.lock, w.ext)
	}
	p.mu.Lock()
	h := p.holds[w.lock]
	if h == nil && len(p.holds) < holdsMax {
		h = o.startHoldLocked(c.Context(), x, w, m)
	}
	p.mu.Unlock()
	if h == nil || h.wanted != w {
		return nil, status.Errorf(status.Busy, "%s: hold %d is in use, or there are too many", o.o.Name, w.lock)
	}
	h.lease.Reset(o.o.HoldTime)
	e.WillWait()
	select {
	case <-h.decided:
		if !h.live() {
			return nil, cmp.Or(h.err, error(status.BadHandle))
		}
		return h, nil
	case <-time.After(holdPoll):
		return nil, nil
	}
}

// startHoldLocked starts a hold that ends with ctx at the latest.
func (o *OST) startHoldLocked(ctx context.Context, x *target.Export, w wanted, m *wirepb.HealRequest) *rangeHold {
	p := peerOf(x)
	ctx, cancel := context.WithCancel(ctx)
	h := &rangeHold{wanted: w, cancel: cancel, ended: ctx.Done(), decided: make(chan struct{}), lease: time.AfterFunc(o.o.HoldTime, cancel)}
	if p.holds == nil {
		p.holds = map[uint64]*rangeHold{}
	}
	p.holds[w.lock] = h
	if m.Share {
		h.capability = o.shares.add(x, w)
	}
	o.done.Go(func() {
		defer context.AfterFunc(o.ctx, cancel)()
		e, _ := o.healing.envs.Get().(*env.Env)
		if e == nil {
			e = env.New()
		}
		defer o.healing.envs.Put(e)
		defer e.Reset()
		l := &lockd.LocalLock{Res: ldlm.ObjectRes(w.id), Mode: ldlm.PR, Extent: w.ext}
		if h.err = o.takeHold(ctx, e, l, m); h.err != nil {
			cancel()
		}
		close(h.decided)
		<-ctx.Done()
		o.shares.remove(h.capability)
		p.mu.Lock()
		delete(p.holds, w.lock)
		p.mu.Unlock()
		h.users.Wait()
		h.lease.Stop()
		o.locks.Unlock(e, l)
	})
	return h
}

func (o *OST) takeHold(ctx context.Context, e *env.Env, l *lockd.LocalLock, m *wirepb.HealRequest) error {
	if m.Write {
		l.Mode = ldlm.PW
	}
	if m.Fence == 0 {
		return o.locks.Lock(ctx, e, l)
	}
	// A write lock is checked after its grant. So each one either meets the fence, or is in the way of this lock.
	l.Mode = ldlm.EX
	l.Extent = extent.Extent{End: extent.EOF}
	if err := o.raiseFence(e, l.Res.Object(), m); err != nil {
		return err
	}
	if err := o.locks.Lock(ctx, e, l); err != nil {
		return err
	}
	return o.awaitRequests(ctx, l.Res.Object())
}

// live reports whether the hold is granted and has not ended.
func (h *rangeHold) live() bool {
	select {
	case <-h.ended:
		return false
	default:
	}
	select {
	case <-h.decided:
		return h.err == nil
	default:
		return false
	}
}

// useHold is useLock for an MDT. The hold's lock stays until unlock, even if the hold ends.
func (o *OST) useHold(a *access, p *peer, w wanted) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.holds[w.lock]
	if h == nil || !h.live() {
		return status.Errorf(status.BadHandle, "%s: the hold on object %v has ended", o.o.Name, w.id)
	}
	covers := h.id == w.id && w.ext.Start >= h.ext.Start && w.ext.End <= h.ext.End
	allowsAccess := h.write || !w.write
	if !covers || !allowsAccess {
		return status.Errorf(status.Invalid, "%s: the hold on %v of object %v does not allow this for %v of object %v", o.o.Name, h.ext, h.id, w.ext, w.id)
	}
	h.lease.Reset(o.o.HoldTime)
	h.users.Add(1)
	a.hold = h
	return nil
}

func (p *peer) releaseHold(number uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.holds[number]; h != nil {
		h.cancel()
	}
}
