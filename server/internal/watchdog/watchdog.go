package watchdog

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/internal/base/cadence"
)

// Options of a watchdog. Only Dir is needed. Except for Probe and Present, the functions must not wait.
type Options struct {
	// Dir is a directory on the disk. It need not exist yet.
	Dir string
	// Changed is called after each change of the State, from one goroutine, and never after Close has returned.
	Changed func(Status)
	// Working returns a number that names the owner's running write, or 0. It finds a write that hangs while probes pass.
	Working func() uint64
	// Stepwise says that this number changes as a write makes progress, so that one which hangs is found sooner.
	Stepwise bool
	// Written counts the owner's bytes. It stands in for the block device's counters where there are none, as on btrfs and ZFS.
	Written func() int64
	// Present fails if the owner's files are no longer in Dir. It runs with each probe, and its error means Failed.
	Present func() error
	// Probe replaces the write to the disk, and Step the length of a step. They are for tests.
	Probe func() error
	Step  time.Duration
}

// Status is a disk at one moment.
type Status struct {
	State State
	// Hangs says that the disk is Hung, or was when it Failed, as by being unmounted.
	Hangs bool
	// Since is when the State began.
	Since time.Time
	// Flush is how long the last probe took, or the running one has taken if that is longer.
	Flush time.Duration
	// Err is why the disk has Failed.
	Err error
}

// Reason says what is wrong, for people. It is empty for a sound disk.
func (s Status) Reason() string {
	switch s.State {
	case Slow:
		return "its disk is very slow"
	case Hung:
		return "its disk hangs"
	case Failed:
		return fmt.Sprintf("its disk has failed: %v", s.Err)
	}
	return ""
}

// Watchdog watches one disk.
type Watchdog struct {
	o       Options
	status  atomic.Pointer[Status]
	load    load
	cancel  context.CancelFunc
	start   chan struct{} // asks for a probe; capacity 1
	results chan result   // capacity 1: one probe runs at a time
	// These are closed when the goroutines have ended.
	stepsEnded, probesEnded chan struct{}
}

type result struct {
	took time.Duration
	err  error
}

// New starts a watchdog. It does not wait for the disk, which counts as sound at first.
func New(o Options) *Watchdog {
	o.Step = cmp.Or(o.Step, stepTime)
	ctx, cancel := context.WithCancel(context.Background())
	w := &Watchdog{
		o: o, load: load{written: o.Written}, cancel: cancel, start: make(chan struct{}, 1), results: make(chan result, 1),
		stepsEnded: make(chan struct{}), probesEnded: make(chan struct{}),
	}
	w.status.Store(&Status{Since: time.Now()})
	go w.probeLoop()
	go w.stepLoop(ctx)
	return w
}

// Status neither waits nor allocates.
func (w *Watchdog) Status() Status { return *w.status.Load() }

// Close stops the watchdog, and may be called again. A probe that hangs for another second is left to end by itself.
func (w *Watchdog) Close() {
	w.cancel()
	<-w.stepsEnded
	select {
	case <-w.probesEnded:
	case <-time.After(time.Duration(stepsPerSecond) * w.o.Step):
	}
}

func (w *Watchdog) probeLoop() {
	defer close(w.probesEnded)
	probe := w.o.Probe
	if probe == nil {
		p := &prober{dir: w.o.Dir, load: &w.load}
		defer p.close()
		probe = p.probe
	}
	for range w.start {
		began := time.Now()
		err := probe()
		if w.o.Present != nil && !IsDiskError(err) {
			if gone := w.o.Present(); gone != nil {
				err = Missing{gone}
			}
		}
		w.results <- result{took: time.Since(began), err: err}
	}
}

func (w *Watchdog) stepLoop(ctx context.Context) {
	defer close(w.stepsEnded)
	defer close(w.start)
	defer w.load.close()
	v := classifier{stepwise: w.o.Stepwise}
	var last result
	running := false
	isProbeDue := func(step int) bool { return step%stepsPerSecond == 0 || v.debt > 0 }
	for step := 0; ; step++ {
		if !running && isProbeDue(step) {
			running = true
			w.start <- struct{}{}
		}
		select {
		case <-cadence.Pause(w.o.Step): // A ticker would catch up after a stop, before the probe has had its turn.
		case <-ctx.Done():
			return
		}
		select {
		case last = <-w.results:
			running = false
		default:
		}
		if IsDiskError(last.err) {
			w.publish(Status{State: Failed, Hangs: v.state == Hung, Err: last.err})
			return
		}
		s := signs{waiting: running}
		if w.o.Working != nil {
			s.work = w.o.Working()
		}
		// The load matters only in a step in which something waits, and is measured from the end of the step before.
		if s.waiting || s.work != 0 || isProbeDue(step+1) {
			s.busy = w.load.busy()
		}
		state := v.step(s)
		w.publish(Status{State: state, Hangs: state == Hung, Flush: max(last.took, time.Duration(v.waited)*w.o.Step)})
	}
}

func (w *Watchdog) publish(now Status) {
	before := w.Status()
	changed := now.State != before.State
	now.Since = before.Since
	if changed {
		now.Since = time.Now()
	}
	w.status.Store(&now)
	if changed && w.o.Changed != nil {
		w.o.Changed(now)
	}
}
