package suite

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// tortureWorkers is how many applications work on each client.
const tortureWorkers = 2

// tortureStall is how long no application may get an answer.
const tortureStall = 150 * time.Second

// torture is the load of the torture test: applications that keep a model of what their calls were answered.
type torture struct {
	*cluster
	t       *testing.T
	at      []string
	workers []*torturer
	failed  atomic.Bool
	wait    sync.WaitGroup
	mu      sync.Mutex
	errs    []error // guarded by mu
}

// prepare makes the folders of the workers, striped over the OSTs that are up when a file is made.
func (r *torture) prepare(s uint64) {
	must(r.t, os.Mkdir(filepath.Join(r.at[0], sharedName), 0o755))
	for i := range len(r.at) * tortureWorkers {
		w := newTorturer(i, i%len(r.at), r.at, s)
		r.workers = append(r.workers, w)
		for _, dir := range slices.Sorted(maps.Keys(w.dirs)) {
			must(r.t, os.MkdirAll(filepath.Join(r.at[0], dir), 0o755))
		}
		r.lfs(r.t, "setstripe", "-c", "-1", "-S", "64K", filepath.Join(r.at[0], fmt.Sprintf("w%d/a", i)))
	}
}

func (r *torture) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errs = append(r.errs, fmt.Errorf("at %s: %w", time.Now().Format("15:04:05.000"), err))
	r.failed.Store(true)
}

func (r *torture) operations() (ops, syncs int64) {
	for _, w := range r.workers {
		ops += w.ops.Load()
		syncs += w.syncs.Load()
	}
	return ops, syncs
}

func (r *torture) slowest() (most time.Duration) {
	for _, w := range r.workers {
		most = max(most, time.Duration(w.slowest.Load()))
	}
	return most
}

// progress waits until every worker has done some more operations, or one has failed.
func (r *torture) progress(more int64) {
	r.t.Helper()
	var from []int64
	for _, w := range r.workers {
		from = append(from, w.ops.Load())
	}
	err := poll(tortureStall, func() error {
		for i, w := range r.workers {
			if n := w.ops.Load() - from[i]; n < more && !r.failed.Load() {
				return retry("worker %d has done %d operations", i, n)
			}
		}
		return r.alive()
	})
	if err != nil {
		r.stalled(err)
	}
}

// stalled says what every worker waits for, and takes the clients away so that the calls end.
func (r *torture) stalled(why error) {
	r.t.Helper()
	var b strings.Builder
	for _, w := range r.workers {
		if began := w.began.Load(); began != 0 {
			fmt.Fprintf(&b, "  worker %d has waited for %v:\n%s\n", w.index, time.Since(time.Unix(0, began)).Round(time.Millisecond), w.history())
		}
	}
	for _, n := range r.nodes {
		if n.mnt != "" && n.cmd != nil {
			_ = n.cmd.Process.Signal(unix.SIGQUIT) // its stacks are in its log
		}
	}
	r.fail(why)
	r.t.Fatalf("stalled: %v\n%s", why, b.String())
}

// join waits for the workers and tells what they met.
func (r *torture) join() {
	r.t.Helper()
	done := make(chan struct{})
	go func() { r.wait.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(tortureStall):
		r.stalled(errors.New("a worker does not end"))
	}
	for _, err := range r.errs {
		r.t.Error(err)
	}
}

// verifyEverywhere compares every worker's model with what two mounts show: its own and another one.
func (r *torture) verifyEverywhere(when string) {
	r.t.Helper()
	for i, w := range r.workers {
		for _, m := range []int{w.home, (w.home + 1 + i%(len(r.at)-1)) % len(r.at)} {
			if err := w.verifyAll(r.at[m]); err != nil {
				r.t.Errorf("%s: worker %d on mount %d: %v\n%s", when, i, m, err, w.history())
			}
		}
	}
}

// start runs the workers, with a pause after each call, until stop.
func (r *torture) start(pause time.Duration) (stop func()) {
	over := make(chan struct{})
	for _, w := range r.workers {
		w.pause = pause
		r.wait.Go(func() {
			if err := obeyQuota(); err != nil {
				r.fail(err)
			}
			if err := w.run(over); err != nil {
				r.fail(err)
			}
		})
	}
	return sync.OnceFunc(func() { close(over); r.join() })
}

// obeyQuota takes from this goroutine the capabilities that exempt root from limits. Its thread ends with it.
func obeyQuota() error {
	runtime.LockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return err
	}
	sets[0].Effective &^= 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_SYS_RESOURCE
	return unix.Capset(&header, &sets[0])
}
