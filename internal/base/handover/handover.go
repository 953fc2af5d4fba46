package handover

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/wakeup"
)

// Key is the context key under which a request's context offers its Request.
type Key struct{}

// Request is a request whose goroutine may be keeping others from being read.
type Request interface {
	// WillWait may be called by any goroutine, also after the request has ended. It does not block.
	WillWait()
}

// WillWait announces that the request of ctx, if there is one, is about to block.
func WillWait(ctx context.Context) {
	if r, ok := ctx.Value(Key{}).(Request); ok {
		r.WillWait()
	}
}

// Timer detects that a reader has stalled. Setting a timer wakes a thread, so it is not set for each request: it checks periodically whether the count
// of steps has moved, and so notices a stall after one to two periods. Precondition: every method but Init is called with the owner's mutex held.
type Timer struct {
	// Pace lengthens the period during a long run of steps.
	Pace wakeup.Pace
	// Steps counts the owner's progress; the owner increments it. Checked is Steps at the start of the present period.
	Steps, Checked uint64

	period time.Duration
	expire func()
	timer  *time.Timer
	armed  bool
}

// Init sets the shortest period and the check, which runs with mu held at the end of each period. stalled says that the period has had no step.
// The check reports whether another period follows.
func (t *Timer) Init(mu *sync.Mutex, period time.Duration, check func(stalled bool) (again bool)) {
	t.period = period
	t.expire = func() {
		mu.Lock()
		defer mu.Unlock()
		t.armed = false
		if check(t.Steps == t.Checked) {
			t.Arm()
		}
	}
}

// Arm starts a period, unless one is running.
func (t *Timer) Arm() {
	if t.armed {
		return
	}
	wait := t.Pace.Next(t.period, t.Steps-t.Checked)
	t.armed = true
	t.Checked = t.Steps
	if t.timer == nil {
		t.timer = time.AfterFunc(wait, t.expire)
		return
	}
	t.timer.Reset(wait)
}

// Stop ends the checks. One that is waiting for the mutex still runs.
func (t *Timer) Stop() {
	if t.timer != nil {
		t.timer.Stop()
	}
}
