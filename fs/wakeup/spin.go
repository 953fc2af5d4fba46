package wakeup

import (
	"io/fs"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// spinTime is how long a thread asks before it sleeps. It covers a near server's reply and a task's next request. A longer wait would
	// cost several times the wake-up that it saves.
	spinTime = 150 * time.Microsecond
	// crowdedTime is an absence that shows that the processor was given to somebody who has kept it. A thread that sleeps would have been woken before.
	crowdedTime = time.Millisecond
	// sharedTime is an absence that shows that another thread has run on the processor.
	sharedTime = 5 * time.Microsecond
	// pauseLeast and pauseMost bound how long nobody spins after that; it doubles each time that it happens again at once.
	pauseLeast = 2 * time.Millisecond
	pauseMost  = time.Second
	// restEvery is less than the 10 ms after which the runtime's monitor takes the processor from a goroutine in a system call. It would then wake
	// every 20 µs for a while.
	restEvery = 9 * time.Millisecond
	// burstLength requests within a tick are more than holdRate.
	burstLength = 256
	// missesMost bounds the doubling of the waits that go without spinning after spins in vain.
	missesMost = 8
	// spinnersMax bounds the threads of a process that spin at once: on a large host the other processors belong to the users' jobs.
	spinnersMax = 2
)

// Spinners is the threads of a process that wait awake. They are two at most, and half of the processors that the process may use; none spins
// while other threads want the processors.
// Safe for concurrent use; nil allows none.
type Spinners struct {
	on atomic.Bool
	// most is how many threads may spin at once, and spinning how many do.
	most, spinning atomic.Int32
	start          time.Time
	// resume is when the pause ends, since start, and pause how long it was; in nanoseconds.
	resume, pause atomic.Int64
	// burst tells the Keeper to look now; holding says that it need not.
	burst   chan struct{}
	holding atomic.Bool
}

// NewSpinners makes those of a process. None spins before a Keeper allows it.
func NewSpinners() *Spinners {
	s := &Spinners{start: time.Now(), burst: make(chan struct{}, 1)}
	s.fit(os.DirFS("/"), runtime.NumCPU())
	return s
}

// fit sets how many threads may spin. Spinning uses up a cgroup's CPU quota, and the kernel then stops the whole process.
func (s *Spinners) fit(root fs.FS, processors int) {
	s.most.Store(int32(min(usableProcessors(root, processors)/2, spinnersMax)))
}

// On reports whether threads may wait awake at all.
func (s *Spinners) On() bool { return s != nil && s.on.Load() }

// Served tells the running number of a request. A burst is noticed by that within burstLength requests, long before the Keeper's next look.
func (s *Spinners) Served(number uint64) {
	if number%burstLength == 0 && s != nil && !s.holding.Load() {
		select {
		case s.burst <- struct{}{}:
		default:
		}
	}
}

// crowded begins a pause after an absence from left until now.
func (s *Spinners) crowded(left, now time.Duration) {
	pause := pauseLeast
	if left-time.Duration(s.resume.Load()) < 2*(now-left) {
		pause = min(max(2*time.Duration(s.pause.Load()), pauseLeast), pauseMost)
	}
	s.pause.Store(int64(pause))
	s.resume.Store(int64(now + pause))
}

// Waiter is one place that waits again and again, and learns whether spinning pays there. It belongs to one goroutine at a time.
type Waiter struct {
	Of *Spinners
	// misses counts spins in vain in a row, skip the waits that go without for it.
	misses uint8
	skip   int
	// shared counts spins in a row during which another thread has run.
	shared int
	// rested is when the goroutine last went through the scheduler, since the Spinners' start.
	rested time.Duration
}

// Shares reports, once in so many spins, that another thread has come to this one's processor in each.
func (w *Waiter) Shares(spins int) bool {
	if w.shared < spins {
		return false
	}
	w.shared = 0
	return true
}

// Spin calls ready, which must not wait, until that reports true, for 150 µs at most, and lets other threads run in between. False says that the caller
// has to sleep; ready may not have been called at all. It does not allocate.
func (w *Waiter) Spin(ready func() bool) bool {
	s := w.Of
	if !s.On() {
		return false
	}
	if w.skip > 0 {
		w.skip--
		return false
	}
	began := time.Since(s.start)
	if began-w.rested > restEvery {
		runtime.Gosched()
		began = time.Since(s.start)
		w.rested = began
	}
	defer s.spinning.Add(-1)
	if s.spinning.Add(1) > s.most.Load() || int64(began) < s.resume.Load() {
		return false
	}
	shared := 0
	for last := began; !ready(); {
		if last-began > spinTime {
			w.skip = 1<<w.misses - 1
			w.misses = min(w.misses+1, missesMost)
			return false
		}
		asked := time.Since(s.start) // To ask may take long by itself, while the answer is being put into a socket.
		_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
		now := time.Since(s.start)
		if now-asked > sharedTime {
			shared = w.shared + 1
		}
		if now-last > crowdedTime {
			s.crowded(last, now)
		}
		last = now
	}
	w.misses, w.shared = 0, shared
	return true
}
