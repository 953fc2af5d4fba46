package suite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// shifts is the torture load in which the workers of each mount keep to it, so that they can rest while its process restarts.
type shifts struct {
	*torture
	rests []func() // by mount; nil while its workers rest
}

func newShifts(t *testing.T, c *cluster, pause time.Duration) *shifts {
	s := &shifts{torture: &torture{cluster: c, t: t, at: c.dirs()}, rests: make([]func(), len(c.dirs()))}
	s.prepare(seed(t))
	for _, w := range s.workers {
		w.pause, w.mounts = pause, nil
		for range s.at {
			w.mounts = append(w.mounts, s.at[w.home])
		}
	}
	return s
}

// work starts the workers that rest.
func (s *shifts) work() {
	for m := range s.at {
		if s.rests[m] != nil {
			continue
		}
		stop := make(chan struct{})
		var running sync.WaitGroup
		for _, w := range s.workers {
			if w.home == m {
				running.Go(func() {
					if err := errors.Join(w.run(stop), w.release()); err != nil {
						s.fail(err)
					}
				})
			}
		}
		s.rests[m] = func() { close(stop); running.Wait() }
	}
}

// rest stops the workers of some mounts, which close their files. It ends the test if any worker has failed.
func (s *shifts) rest(mounts ...int) {
	s.t.Helper()
	for _, m := range mounts {
		within(s.t, tortureStall, "the workers' end", func() error { s.rests[m](); return nil })
		s.rests[m] = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	must(s.t, errors.Join(s.errs...))
}

// workFor lets all work for d, and for 50 operations each at least.
func (s *shifts) workFor(d time.Duration) {
	s.t.Helper()
	over := time.After(d)
	s.work()
	s.progress(50)
	s.rest()
	<-over
}

// empty stops the load, checks every file on both mounts, and removes them all.
func (s *shifts) empty() {
	s.t.Helper()
	s.rest(0, 1)
	s.verifyEverywhere("at rest")
	for _, w := range s.workers {
		for path := range w.files {
			must(s.t, w.unlink(path))
		}
	}
	for _, at := range s.at {
		s.lfs(s.t, "sync", at)
	}
}

// footprint is what a process takes.
type footprint struct{ HeapKiB, ResidentKiB, Descriptors, Goroutines, DatabaseKiB int64 }

// exceeds reports whether f is above the footprint of the beginning by more than the margins that docs/stress-tests.md states.
func (f footprint) exceeds(first footprint) bool {
	return f.HeapKiB > first.HeapKiB+8<<10 || f.ResidentKiB > first.ResidentKiB+24<<10 || f.Descriptors > first.Descriptors+8 ||
		f.Goroutines > first.Goroutines+16 || f.DatabaseKiB > first.DatabaseKiB+2<<10
}

func (c *cluster) footprint(t *testing.T, name string) (f footprint) {
	t.Helper()
	sum := func(pattern string) (n int64) {
		for word := range strings.FieldsSeq(c.mustLctl(t, []string{name}, "get_param", "-n", pattern)) {
			v, err := strconv.ParseInt(word, 10, 64)
			must(t, err)
			n += v
		}
		return n
	}
	c.mustLctl(t, []string{name}, "set_param", "process.collect=1")
	f.HeapKiB, f.Goroutines = sum("process.heap_bytes")>>10, sum("process.goroutines")
	n := c.node(t, name)
	if len(n.data) > 0 {
		f.DatabaseKiB = sum("osd-strake.*.database_bytes") >> 10
	}
	proc := fmt.Sprintf("/proc/%d/", n.workerPID())
	text, err := os.ReadFile(proc + "status")
	must(t, err)
	_, rest, _ := strings.Cut(string(text), "RssAnon:")
	_, err = fmt.Sscan(rest, &f.ResidentKiB)
	must(t, err)
	open, err := filepath.Glob(proc + "fd/*")
	must(t, err)
	f.Descriptors = int64(len(open))
	return f
}

// awaitCallersForgotten waits until no idle mount keeps a descriptor for a thread that has called it.
func (c *cluster) awaitCallersForgotten(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes {
		must(t, poll(time.Minute, func() error {
			open, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.workerPID()))
			var kept []string
			for _, fd := range open {
				if to, _ := os.Readlink(fd); strings.HasSuffix(to, "/syscall") || strings.Contains(to, "pidfd") {
					kept = append(kept, to)
				}
			}
			if len(kept) > 1 { // One pidfd is of the mount's own child, fuse-watch.
				return retry("%s keeps %q open", n.name, kept)
			}
			return err
		}))
	}
}

// TestSoakOfRoleAll: under the torture load and restarts, memory, descriptors, goroutines and databases end where they began. A restart
// would hide a leak, so the second half has none; and a second client lives and works through it all. 30 minutes in a soak run, or
// STRAKE_TORTURE_TIME.
func TestSoakOfRoleAll(t *testing.T) {
	total, restarts := size(0, 30*time.Minute), size(2, 12)
	if env := os.Getenv("STRAKE_TORTURE_TIME"); env != "" {
		var err error
		total, err = time.ParseDuration(env)
		must(t, err)
	}
	calm := "--wakeup-latency=off" // It would hold a descriptor at times.
	c := newCluster(t, layoutAll, clusterOptions{clients: 2, extra: map[string]string{"all": calm, "client1": calm}})
	s, began := newShifts(t, c, size(5*time.Millisecond, 20*time.Millisecond)), time.Now()
	measure := func() map[string]footprint {
		s.empty()
		<-time.After(size(0, 11*time.Second)) // Idle workers end.
		c.awaitCallersForgotten(t)
		all := map[string]footprint{"all": c.footprint(t, "all"), "client1": c.footprint(t, "client1")}
		ops, _ := s.operations()
		t.Logf("after %v and %d operations: %+v", time.Since(began).Round(time.Second), ops, all)
		return all
	}
	s.workFor(max(total/10, 3*time.Second)) // The bounded pools of goroutines fill.
	first := measure()
	for i := range restarts {
		s.workFor(total * 4 / 10 / time.Duration(restarts))
		s.rest(0)
		all := c.node(t, "all")
		if i%2 == 0 {
			c.lfs(t, "sync", c.mnt) // Its own mount dies with it, and replays nothing.
			all.kill(t)
			must(t, unix.Unmount(c.mnt, unix.MNT_DETACH))
		} else {
			all.terminate(t)
		}
		all.again(t)
		must(t, c.waitMounted())
	}
	looks := size(1, 3)
	for range looks {
		s.workFor(total / 2 / time.Duration(looks))
		measure()
	}
	for name, want := range first {
		must(t, poll(time.Minute, func() error {
			if got := c.footprint(t, name); got.exceeds(want) {
				return retry("%s began with %+v and ends with %+v", name, want, got)
			}
			return nil
		}))
	}
}
