package scrub

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// Defaults of the parameters.
const (
	defaultInterval    = 7 * 24 * time.Hour
	defaultMaxMiB      = 256 // a second: 140 TiB a week
	defaultBusyPercent = 3
)

const (
	// lookEvery is how often an idle scrubber looks at its schedule, and at whether the ledger needs a recheck.
	lookEvery = time.Second
	// saveEvery bounds the reading that a crash repeats.
	saveEvery = 10 * time.Second
	// retryAfter is the wait after a step that failed for another reason than damage.
	retryAfter = time.Minute
	// The server is busy if its load has grown by busyLoad within loadWindow. A shell that lists a directory now and then is below that.
	loadWindow = 250 * time.Millisecond
	busyLoad   = 4
)

// Options of a Scrubber.
type Options struct {
	// Name is the target's.
	Name   string
	Target Target
	// Database holds the state, in Table. It is the first source of a pass.
	Database interface {
		store.KV
		store.Verifier
	}
	Table store.Table
	// Load is a counter that grows with the work that applications give the server. Recovering reports whether clients still replay.
	Load       func() int64
	Recovering func() bool
	// AlsoDamaged returns the damaged files that others than the ledger know of. It may be nil.
	AlsoDamaged func() []fid.FID
	// Crowded reports whether other work needs the host's processors; nil for never.
	Crowded func() bool
	Log     *slog.Logger
}

// Scrubber makes the passes of one target and keeps its ledger true. It is safe for concurrent use.
type Scrubber struct {
	o       Options
	sources []Source
	wake    chan struct{} // capacity 1
	turn    chan struct{} // capacity 1; full while a source or Recheck is called

	intervalSec, maxMiB, busyPercent atomic.Int64
	readBytes, passes                atomic.Int64 // since the start of the process

	rechecked recheckMark // guarded by turn

	mu       sync.Mutex
	state    state           // guarded by mu
	resets   int             // counts the passes that were begun anew, which makes the result of a step under way void; guarded by mu
	saved    time.Time       // guarded by mu
	err      error           // of the last step; guarded by mu
	busy     bool            // guarded by mu
	reported map[string]bool // the damage of the database that News has returned; guarded by mu
}

// New reads the scrubber's state. A target that has unverified or unchecksummed data says so with a method Urgent, and gets a pass at once.
func New(o Options) (*Scrubber, error) {
	s := &Scrubber{o: o, sources: []Source{o.Database, o.Target}, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	s.intervalSec.Store(int64(defaultInterval / time.Second))
	s.maxMiB.Store(defaultMaxMiB)
	s.busyPercent.Store(defaultBusyPercent)
	var err error
	if s.state, err = loadState(o.Database, o.Table); err != nil {
		return nil, err
	}
	now := time.Now()
	if s.state.Since.IsZero() || s.state.Source < 0 || s.state.Source >= len(s.sources) {
		s.state = state{Since: now}
	}
	if t, ok := o.Target.(interface{ Urgent() bool }); ok && t.Urgent() && s.state.Stopped.IsZero() {
		s.state.start(now, false)
	}
	return s, nil
}

func (s *Scrubber) interval() time.Duration { return time.Duration(s.intervalSec.Load()) * time.Second }

// Start begins a pass, or resumes one that was stopped. With reset it begins anew in any case.
func (s *Scrubber) Start(reset bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reset {
		s.resets++
	}
	s.state.start(time.Now(), reset)
	s.err = nil
	s.saveLocked()
	s.poke()
}

// Stop halts the current pass until Start is called or an interval has passed.
func (s *Scrubber) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.running() {
		s.state.Stopped = time.Now()
		s.saveLocked()
		s.poke()
	}
}

func (s *Scrubber) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *Scrubber) saveLocked() {
	s.state.save(s.o.Database, s.o.Table)
	s.saved = time.Now()
}

// Run works until ctx ends.
func (s *Scrubber) Run(ctx context.Context) {
	meter := loadMeter{load: s.o.Load(), at: time.Now()}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-s.wake:
		case <-ctx.Done():
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.state.running() {
				s.saveLocked()
			}
			return
		}
		pause := lookEvery
		if ctx.Err() == nil && !s.o.Recovering() {
			s.recheck(ctx, false)
			pause = s.step(ctx, &meter)
		}
		timer.Reset(pause)
	}
}

// step reads a little if a pass is running or due, and returns how long to rest.
func (s *Scrubber) step(ctx context.Context, meter *loadMeter) time.Duration {
	at, resets := s.position()
	if !at.running() || !s.takeTurn(ctx) {
		return lookEvery
	}
	began := time.Now()
	next, readBytes, err := s.sources[at.Source].Verify(ctx, at.Cursor)
	<-s.turn
	now := time.Now()
	s.readBytes.Add(readBytes)
	busy, rate := meter.busy(now, s.o.Load()), s.maxMiB.Load()<<20
	if s.o.Crowded != nil && s.o.Crowded() {
		rate /= crowdedSlowdown
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil && ctx.Err() != nil, resets != s.resets:
		return 0
	case err != nil:
		if s.err == nil {
			s.o.Log.Error("scrub cannot go on, and tries again every minute", "target", s.o.Name, "err", err)
		}
		s.err = err
		return retryAfter
	}
	s.err = nil
	s.busy = busy
	if s.state.advance(now, next, readBytes, len(s.sources)) {
		s.passes.Add(1)
		s.saveLocked()
		damaged, _ := s.o.Target.Ledger().Count()
		s.o.Log.Info("scrub is complete", "target", s.o.Name, "bytes", s.state.Last.ReadBytes, "damaged_files", damaged)
	} else if now.Sub(s.saved) >= saveEvery || !s.state.running() { // A Stop during the step has saved the cursor before it.
		s.saveLocked()
	}
	return pace{rate, s.busyPercent.Load()}.pause(readBytes, now.Sub(began), busy)
}

// position starts a pass that is due, and returns where the pass stands.
func (s *Scrubber) position() (at state, resets int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if due := s.state.due(now, s.interval()); !s.state.running() && !due.IsZero() && !due.After(now) {
		s.state.start(now, false)
	}
	return s.state, s.resets
}

// takeTurn returns false if ctx ends first. The caller gives the turn back by receiving from it.
func (s *Scrubber) takeTurn(ctx context.Context) bool {
	select {
	case s.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// loadMeter tells from Options.Load whether applications use the server.
type loadMeter struct {
	load    int64
	at      time.Time
	wasBusy bool
}

func (m *loadMeter) busy(now time.Time, load int64) bool {
	elapsed := now.Sub(m.at)
	busy := load-m.load >= busyLoad*int64(max(elapsed/loadWindow, 1))
	if busy || elapsed >= loadWindow {
		*m = loadMeter{load, now, busy}
	}
	return m.wasBusy
}
