package wakeup

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/strakefs/strake/fs/stats"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// load is a machine whose latency can be held, and its requests.
type load struct {
	count       atomic.Int64
	held, tried atomic.Int64
	err         error
	stats       *stats.Registry
	spinners    *Spinners
	spinOnly    bool
}

func (l *load) Close() error { l.held.Add(-1); return nil }

func (l *load) start(on bool) *Keeper {
	l.stats = stats.NewRegistry()
	return Start(Options{On: on, SpinOnly: l.spinOnly, Count: l.count.Load, Spinners: l.spinners, Log: slog.New(slog.DiscardHandler), Stats: l.stats, Hold: func() (io.Closer, error) {
		l.tried.Add(1)
		if l.err != nil {
			return nil, l.err
		}
		l.held.Add(1)
		return l, nil
	}})
}

// pass lets so many ticks pass, with requests in each, and returns how often the latency is held then.
func (l *load) pass(ticks int, requests int64) int64 {
	for range ticks {
		l.count.Add(requests)
		time.Sleep(tick)
	}
	synctest.Wait()
	return l.held.Load()
}

// set sets wakeup_latency as lctl does.
func (l *load) set(t *testing.T, value string) error {
	t.Helper()
	err := errors.New("no such parameter")
	if walk := l.stats.Walk("wakeup_latency", func(e stats.Entry) error { err = e.Set(value); return nil }); walk != nil {
		t.Fatal(walk)
	}
	return err
}

// TestHeldWhileRequestsCome: once, while they come, and neither when they have ended nor after Close.
func TestHeldWhileRequestsCome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l load
		k := l.start(true)
		for i, step := range []struct {
			ticks    int
			requests int64
			want     int64
		}{{5, 10, 0}, {2, 1000, 1}, {5, 1000, 1}, {5, 0, 0}, {2, 1000, 1}} {
			if got := l.pass(step.ticks, step.requests); got != step.want {
				t.Errorf("step %d: held %d times, want %d", i, got, step.want)
			}
		}
		k.Close()
		if got := l.held.Load(); got != 0 {
			t.Errorf("held %d times after Close", got)
		}
	})
}

// TestSwitchedOffAndOn by the parameter, at once.
func TestSwitchedOffAndOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l load
		defer l.start(false).Close()
		if got := l.pass(3, 1000); got != 0 {
			t.Errorf("held %d times while it is off", got)
		}
		for _, step := range []struct {
			value string
			want  int64
		}{{"on", 1}, {"off", 0}, {" 1\n", 1}, {"0", 0}} {
			if err := l.set(t, step.value); err != nil {
				t.Fatal(err)
			}
			if got := l.pass(2, 1000); got != step.want {
				t.Errorf("%q: held %d times, want %d", step.value, got, step.want)
			}
		}
		if err := l.set(t, "perhaps"); err == nil {
			t.Error("perhaps is taken")
		}
	})
}

// TestWithoutTheDevice: it is tried once, and says off from then on.
func TestWithoutTheDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := load{err: os.ErrPermission}
		k := l.start(true)
		defer k.Close()
		l.pass(9, 1000)
		if got := l.tried.Load(); got != 1 || k.text() != "off" {
			t.Errorf("tried %d times, the parameter is %s", got, k.text())
		}
	})
}

// TestDeviceIsOpenWhileHeld: the kernel counts who has the file open.
func TestDeviceIsOpenWhileHeld(t *testing.T) {
	c, err := hold()
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if !opened(t) {
		t.Error("not open while held")
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if opened(t) {
		t.Error("open after it was let go")
	}
}

// opened says whether this process has the device open.
func opened(t *testing.T) bool {
	t.Helper()
	list, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range list {
		if to, err := os.Readlink(fd); err == nil && to == Device {
			return true
		}
	}
	return false
}

func TestABurstIsNoticedBeforeTheNextLook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := load{spinners: NewSpinners()}
		defer l.start(true).Close()
		for n := uint64(1); n <= burstLength; n++ {
			time.Sleep(100 * time.Microsecond)
			l.count.Add(1)
			l.spinners.Served(n)
		}
		if synctest.Wait(); l.held.Load() != 1 {
			t.Errorf("nothing is held after %d requests at 10,000 a second", burstLength)
		}
	})
}
