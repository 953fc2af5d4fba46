package scrub

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// database is tables with nothing to verify.
type database struct{ store.KV }

func (d database) ScanReadable(e *env.Env, r store.Range, fn func(k, v []byte) bool, _ func(*store.Damage) bool) error {
	return d.Scan(e, r.Table, r.From, r.To, fn)
}
func (database) Verify(context.Context, []byte) ([]byte, int64, error) { return nil, 0, nil }
func (database) VerifyBytes() int64                                    { return 0 }
func (database) Damaged() []store.Damage                               { return nil }

// Each step of a disk reads stepBytes in stepTime, which is 400 MiB a second.
const (
	steps     = 100
	stepBytes = 4 << 20
	stepTime  = 10 * time.Millisecond
)

type disk struct {
	kv     store.KV
	ledger *Ledger
	busy   atomic.Bool
	load   atomic.Int64
	healed atomic.Bool
	crowd  atomic.Bool

	mu   sync.Mutex
	read []byte // the steps so far; guarded by mu
}

func (d *disk) Verify(_ context.Context, cursor []byte) ([]byte, int64, error) {
	time.Sleep(stepTime)
	at := append(cursor, 0)[0]
	d.mu.Lock()
	defer d.mu.Unlock()
	d.read = append(d.read, at)
	if d.busy.Load() {
		d.load.Add(1000)
	}
	if at == steps-1 {
		return nil, stepBytes, nil
	}
	return []byte{at + 1}, stepBytes, nil
}
func (d *disk) VerifyBytes() int64                           { return steps * stepBytes }
func (d *disk) Ledger() *Ledger                              { return d.ledger }
func (d *disk) Recheck(context.Context, Entry) (bool, error) { return !d.healed.Load(), nil }

func (d *disk) steps() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.read)
}

func newDisk(t *testing.T) *disk {
	dev, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: []store.Spec{Spec()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dev.Close() })
	return &disk{kv: dev}
}

// start runs a scrubber as a start of the target does.
func (d *disk) start(t *testing.T) (s *Scrubber, stop func()) {
	log := slog.New(slog.DiscardHandler)
	var err error
	if d.ledger, err = OpenLedger(d.kv, 0, log); err != nil {
		t.Fatal(err)
	}
	s, err = New(Options{Target: d, Database: database{d.kv}, Load: d.load.Load, Crowded: d.crowd.Load, Recovering: func() bool { return false }, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return s, stop
}

func TestRateIsBoundedAndYields(t *testing.T) {
	for busy, want := range map[bool]time.Duration{false: steps * stepBytes * time.Second / (defaultMaxMiB << 20), true: steps * stepTime * 100 / defaultBusyPercent} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			d.busy.Store(busy)
			s, _ := d.start(t)
			time.Sleep(2 * want)
			last := s.Status().Last
			if got := last.Completed.Sub(last.Started); got < want*98/100 || got > want || last.ReadBytes != steps*stepBytes {
				t.Errorf("busy %v: a pass took %v for %d bytes, want %v", busy, got, last.ReadBytes, want)
			}
		})
	}
}

func TestCrowdedHostSlowsTheScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		d.crowd.Store(true)
		d.start(t)
		time.Sleep(time.Second)
		if got, want := len(d.steps())*stepBytes, defaultMaxMiB<<20/crowdedSlowdown; got != want {
			t.Errorf("%d bytes in a second, want %d", got, want)
		}
	})
}

func TestPassSurvivesRestartAndStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		_, stop := d.start(t)
		time.Sleep(time.Second / 2)
		stop()
		s, stop := d.start(t)
		time.Sleep(time.Second / 2)
		s.Stop()
		stop()
		s, _ = d.start(t)
		time.Sleep(time.Minute)
		if v := s.Status(); v.State != "stopped" || v.Percent < 55 || v.Percent > 70 {
			t.Errorf("%+v", v)
		}
		s.Start(false)
		time.Sleep(time.Minute)
		if read := d.steps(); len(read) != steps || len(slices.Compact(read)) != steps || s.Status().State != "idle" {
			t.Errorf("steps %v, %+v", read, s.Status())
		}
	})
}

func TestStopDuringAStepKeepsTheStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		s, stop := d.start(t)
		time.Sleep(stepTime / 2)
		s.Stop()
		stop()
		s, _ = d.start(t)
		s.Start(false)
		time.Sleep(time.Minute)
		if read := d.steps(); len(read) != steps {
			t.Errorf("steps %v", read)
		}
	})
}

func TestSchedule(t *testing.T) {
	const week = defaultInterval
	now := time.Now()
	for name, c := range map[string]struct {
		state    state
		interval time.Duration
		due      time.Time
		overdue  bool
	}{
		"never scrubbed":  {state{Since: now}, week, now, false},
		"switched off":    {state{Since: now.Add(-9 * week)}, 0, time.Time{}, false},
		"a week later":    {state{Last: Pass{Started: now.Add(-time.Hour), Completed: now}}, week, now.Add(week - time.Hour), false},
		"stopped":         {state{Started: now.Add(-3 * week), Stopped: now, Since: now.Add(-3 * week)}, week, now.Add(week), true},
		"clock was wrong": {state{Last: Pass{Started: now.Add(50 * week), Completed: now.Add(50 * week)}}, week, now, false},
	} {
		if due, overdue := c.state.due(now, c.interval), c.state.overdue(now, c.interval); !due.Equal(c.due) || overdue != c.overdue {
			t.Errorf("%s: due %v, overdue %v", name, due, overdue)
		}
	}
}

func TestLedgerIsPagedKeptAndRechecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		s, stop := d.start(t)
		const files = pageFiles + 5
		for i := range uint32(files) {
			for _, kind := range []Kind{KindChecksum, KindChecksum, KindShort} {
				d.ledger.Report(Entry{Key: Key{Kind: kind, File: fid.FID{Seq: 1 << 33, OID: files - i}}})
			}
		}
		if first, second := s.Integrity(), s.Integrity(); len(first.Found) != MaxNews || len(second.Found) != 0 || second.DamagedFiles != 2*files {
			t.Errorf("reports: %d finds, then %v", len(first.Found), second)
		}
		stop()
		s, _ = d.start(t)
		first := s.page(nil)
		second := s.page(first.Fids[len(first.Fids)-fid.KeySize:])
		if !first.More || second.More || first.Unlisted || len(first.Fids)+len(second.Fids) != files*fid.KeySize {
			t.Errorf("pages of %d and %d bytes", len(first.Fids), len(second.Fids))
		}
		d.healed.Store(true)
		d.load.Add(1)
		time.Sleep(2 * lookEvery)
		if n, _ := d.ledger.Count(); n != 0 {
			t.Errorf("%d entries are left", n)
		}
	})
}
