package load

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Rate is what a workload has done in how long.
type Rate struct {
	Count   int64 // operations, or bytes
	Elapsed time.Duration
}

// PerSecond is Count per second of Elapsed; 0 when no time has passed.
func (r Rate) PerSecond() float64 {
	if r.Elapsed <= 0 {
		return 0
	}
	return float64(r.Count) / r.Elapsed.Seconds()
}

// task is one thread of a phase.
type task struct {
	index int
	over  *atomic.Bool  // the phase ends early
	done  *atomic.Int64 // of all tasks

	yielded time.Time
	release func() // of its thread
}

// yieldTime is below the 10 ms after which the runtime's monitor preempts a goroutine and then polls every 20 µs for a while. That woke it 2,000 times a
// second beside one task that created files.
const yieldTime = 7 * time.Millisecond

// count adds what a call has done.
func (t *task) count(n int64) {
	t.done.Add(n)
	if time.Since(t.yielded) > yieldTime {
		t.release() // A locked goroutine that yields has to wait for a second thread.
		runtime.Gosched()
		t.yielded, t.release = time.Now(), ownThread()
	}
}

// repeat calls step for 0, 1, … count-1, until it fails or the phase is over. The first step is made however late the task is.
func (t *task) repeat(count int64, step func(i int64) error) error {
	for i := int64(0); i < count && (i == 0 || !t.over.Load()); i++ {
		if err := step(i); err != nil {
			return err
		}
		t.count(1)
	}
	return nil
}

// team is the tasks of one phase.
type team struct {
	tasks int           // 0 is 1
	limit time.Duration // 0: none
	done  *atomic.Int64 // nil: nobody watches
}

// run lets all tasks begin at once, each on a thread of its own. The first error ends all of them.
func (m team) run(ctx context.Context, work func(t *task) error) (Rate, error) {
	if ctx.Err() != nil {
		return Rate{}, context.Cause(ctx)
	}
	tasks := max(m.tasks, 1)
	if m.done == nil {
		m.done = new(atomic.Int64)
	}
	// A thread in a short system call keeps its share of GOMAXPROCS, which would bound the calls in flight.
	if runtime.GOMAXPROCS(0) <= tasks {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(tasks + 1))
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var over atomic.Bool
	end := func() { over.Store(true) }
	context.AfterFunc(ctx, end)
	var ready, left sync.WaitGroup
	ready.Add(tasks)
	start, before := make(chan struct{}), m.done.Load()
	began, ended := make([]time.Time, tasks), make([]time.Time, tasks)
	for i := range tasks {
		left.Go(func() {
			t := &task{index: i, over: &over, done: m.done, release: ownThread()}
			defer func() { t.release() }()
			ready.Done()
			<-start
			t.yielded = time.Now()
			began[i] = t.yielded
			if err := work(t); err != nil {
				fail(err)
			}
			ended[i] = time.Now()
		})
	}
	ready.Wait()
	if m.limit > 0 {
		defer time.AfterFunc(m.limit, end).Stop()
	}
	close(start)
	left.Wait()
	elapsed := slices.MaxFunc(ended, time.Time.Compare).Sub(slices.MinFunc(began, time.Time.Compare))
	return Rate{Count: m.done.Load() - before, Elapsed: elapsed}, context.Cause(ctx)
}

// ownThread keeps the goroutine on its thread and everyday signals away from it, until release is called. A signal would make the kernel interrupt a
// FUSE request, and the runtime sends SIGURG to whatever runs for 10 ms.
func ownThread() (release func()) {
	runtime.LockOSThread()
	var blocked, was unix.Sigset_t
	for _, s := range []unix.Signal{unix.SIGURG, unix.SIGCHLD, unix.SIGWINCH, unix.SIGINT, unix.SIGTERM} {
		blocked.Val[0] |= 1 << (s - 1)
	}
	_ = unix.PthreadSigmask(unix.SIG_BLOCK, &blocked, &was) // Fails only for bad arguments.
	return func() {
		_ = unix.PthreadSigmask(unix.SIG_SETMASK, &was, nil)
		runtime.UnlockOSThread()
	}
}
