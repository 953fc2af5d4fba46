package watchdog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestStates(t *testing.T) {
	const never = time.Hour
	for _, c := range []struct {
		name  string
		flush time.Duration
		err   error
		busy  bool
		work  uint64
		after time.Duration
		want  State
	}{
		{name: "quick", flush: 10 * time.Millisecond, after: time.Minute, want: Sound},
		{name: "sluggish", flush: 300 * time.Millisecond, after: time.Minute, want: Sound},
		{name: "very slow", flush: 1100 * time.Millisecond, after: 12 * time.Second, want: Slow},
		{name: "busy", flush: 20 * time.Second, busy: true, after: 55 * time.Second, want: Sound},
		{name: "a short stall", flush: never, after: 4 * time.Second, want: Sound},
		{name: "hung", flush: never, after: 6 * time.Second, want: Hung},
		{name: "hung beside another writer", flush: never, busy: true, after: 26 * time.Second, want: Hung},
		{name: "only the owner's write hangs", work: 7, after: 16 * time.Second, want: Hung},
		{name: "full", err: unix.ENOSPC, after: time.Minute, want: Sound},
		{name: "out of descriptors", err: unix.EMFILE, after: time.Minute, want: Sound},
		{name: "broken", err: unix.EIO, after: time.Second, want: Failed},
		{name: "read-only", err: unix.EROFS, after: time.Second, want: Failed},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mended := make(chan struct{})
				var written int64
				w := New(Options{
					Probe: func() error {
						select {
						case <-time.After(c.flush):
						case <-mended:
						}
						return c.err
					},
					Working: func() uint64 { return c.work },
					Written: func() int64 {
						if c.busy {
							written += busyBytes
						}
						return written
					},
				})
				defer w.Close()
				time.Sleep(c.after)
				if got := w.Status().State; got != c.want {
					t.Errorf("the disk is %v, want %v", got, c.want)
				}
				close(mended)
				time.Sleep(9 * time.Second)
				if got := w.Status().State; (got == Sound) != (c.want != Failed && c.work == 0) {
					t.Errorf("once probes are quick the disk is %v", got)
				}
			})
		})
	}
}

func TestDiskThatHangsAgainAndAgainIsNeverSound(t *testing.T) {
	var v classifier
	for step := range 1000 {
		thawed := step%28 == 27
		if v.step(signs{waiting: !thawed, busy: thawed}) == Sound && step >= hungSteps {
			t.Fatalf("sound at step %d", step)
		}
	}
}

func TestStoppedProcessDoesNotBlameItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resumed := time.Now().Add(time.Minute)
		w := New(Options{
			Probe: func() error {
				time.Sleep(time.Until(resumed.Add(stepTime)))
				return nil
			},
			Working: func() uint64 {
				time.Sleep(time.Until(resumed))
				return 0
			},
			Changed: func(s Status) { t.Errorf("the disk is %v", s.State) },
		})
		defer w.Close()
		time.Sleep(2 * time.Minute)
	})
}

func TestProbeFollowsItsDirectory(t *testing.T) {
	p := &prober{dir: filepath.Join(t.TempDir(), "target"), load: new(load)}
	defer p.close()
	if err := p.probe(); IsDiskError(err) {
		t.Fatalf("before the directory is made: %v", err)
	}
	// The removal also shows that the probe leaves no name behind.
	if err := errors.Join(os.Mkdir(p.dir, 0o700), p.probe(), os.Remove(p.dir)); err != nil {
		t.Fatal(err)
	}
	if err := p.probe(); !errors.Is(err, ErrMissing) {
		t.Fatalf("after its removal: %v", err)
	}
}

func TestWriteThatHangsOnABusyDiskIsFound(t *testing.T) {
	for stepwise, wantSeconds := range map[bool]int{true: 24, false: 120} {
		v, steps := classifier{stepwise: stepwise}, 0
		for steps < 1000 && v.step(signs{busy: true, work: 1}) != Hung {
			steps++
		}
		if steps != wantSeconds*stepsPerSecond {
			t.Errorf("stepwise %v: hung after %d steps, want %d s", stepwise, steps, wantSeconds)
		}
	}
}
