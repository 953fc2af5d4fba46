package osc

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
)

// Purpose says what a Wait is for, and so what ends it.
type Purpose uint8

// A Purpose is ToRead or ToWrite, with any of the others.
const (
	// ToRead ends when one of the Alternatives is in better health.
	ToRead Purpose = 1 << iota
	// ToWrite ends when the object is excused. While the OST is Down, the object's CopyHolder is told.
	ToWrite
	// OnDisk says that the request waits for nothing but the OST's disk, so its time tells of the OST's health.
	OnDisk
	// Insistent ignores the end of the caller's context unless the OST is Down: a change that one copy has must reach the others.
	Insistent
	// Yielding also ends while the CopyHolder is Outdated.
	Yielding

	toSend    // a queued write; ends when the object is abandoned
	toSyncAll // ends when the OST is Down, and all that it has not committed is excused; sooner if the OSC is idle
)

var (
	errNotNeeded = status.Errorf(status.IO, "the call goes on without this OST")
	errClosed    = status.Errorf(status.IO, "the OST was removed, or the mount has ended")
)

// Alternatives are the other OSTs that could serve a read. One is preferred if its Health is better, and the present OST's is Limit or worse.
type Alternatives struct {
	OSTs  [layout.MaxCopies]*OSC
	Limit Health
}

// Wait is the context of a call on one copy of a mirrored stripe. It ends when the call should stop waiting for that copy, and within
// probeEvery of the end of its parent. Unlike context.WithCancel it costs no allocation and no goroutine.
type Wait struct {
	c    *OSC
	done chan struct{}

	// All of these are guarded by monitor.mu, and the first four do not change before End.
	parent  context.Context
	obj     *Object
	purpose Purpose
	others  Alternatives
	place   int // in monitor.waits
	age     time.Duration
	err     error // set before done is closed
}

// Await begins a Wait for the object's OST. others may be nil.
func (o *Object) Await(ctx context.Context, p Purpose, others *Alternatives) *Wait {
	if p&ToWrite != 0 && Health(o.osc.monitor.health.Load()) == Down && (p&OnDisk != 0 || o.Holds()) {
		o.unreachable()
	}
	return o.osc.await(ctx, o, p, others)
}

func (c *OSC) await(ctx context.Context, o *Object, p Purpose, others *Alternatives) *Wait {
	m := &c.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	var w *Wait
	if n := len(m.free); n > 0 {
		w = m.free[n-1]
		m.free = m.free[:n-1]
	} else {
		w = &Wait{c: c, done: make(chan struct{})}
	}
	w.parent = ctx
	w.obj = o
	w.purpose = p
	w.others = Alternatives{}
	w.place = len(m.waits)
	w.age = 0
	if others != nil {
		w.others = *others
	}
	m.waits = append(m.waits, w)
	w.reviewLocked(Healthy)
	if m.closed {
		w.cancelLocked(errClosed)
	}
	c.startMonitorLocked()
	return w
}

// End must follow each Await. It reports whether the Wait was cut short because the call can do without the OST.
func (w *Wait) End() (notNeeded bool) {
	m := &w.c.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	last := m.waits[len(m.waits)-1]
	m.waits[w.place] = last
	last.place = w.place
	m.waits = m.waits[:len(m.waits)-1]
	if w.err == nil {
		m.diskDone = m.diskDone || w.purpose&OnDisk != 0
		w.obj = nil
		if len(m.free) < pooledMax {
			m.free = append(m.free, w)
		}
	}
	return w.err == errNotNeeded
}

// reviewLocked ends the Wait if that is due at an OST of this health.
func (w *Wait) reviewLocked(h Health) {
	if err := w.parent.Err(); err != nil && (w.purpose&Insistent == 0 || h == Down) {
		w.cancelLocked(err)
	}
	isExcused := w.purpose&ToWrite != 0 && w.obj.Excused()
	isAbandoned := w.purpose&toSend != 0 && w.obj.abandoned.Load()
	if isExcused || isAbandoned {
		w.cancelLocked(errNotNeeded)
	}
	if w.purpose&Yielding != 0 && w.obj.holder.(CopyHolder).Outdated() {
		w.cancelLocked(errNotNeeded)
	}
	for _, other := range w.others.OSTs {
		if other != nil && h >= w.others.Limit && other.Health() < min(h, Away) {
			w.cancelLocked(errNotNeeded)
		}
	}
}

func (w *Wait) cancelLocked(why error) {
	if w.err == nil {
		w.err = why
		close(w.done)
	}
}

// Deadline implements context.Context.
func (w *Wait) Deadline() (time.Time, bool) { return time.Time{}, false }

// Done implements context.Context.
func (w *Wait) Done() <-chan struct{} { return w.done }

// Value implements context.Context.
func (w *Wait) Value(key any) any { return w.parent.Value(key) }

// Err implements context.Context.
func (w *Wait) Err() error {
	select {
	case <-w.done:
		return w.err
	default:
		return nil
	}
}
