package coherence

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/internal/base/handover"
	"golang.org/x/sys/unix"
)

// This file waits for system calls by observing their threads through proc(5), since FUSE does not tell what a notification is waiting for.

// kernelCall is a system call that may block in the kernel for as long as one of this mount's requests is unanswered. It runs on a thread of its own.
type kernelCall struct {
	// done is closed when the call has returned err.
	done   chan struct{}
	err    error
	thread atomic.Uint32
}

// startCall starts fn, which makes the call.
func (m *mount) startCall(fn func() error) *kernelCall {
	c := &kernelCall{done: make(chan struct{})}
	m.wait.Go(func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		before := blockRoutineSignals()
		defer unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil)
		c.thread.Store(uint32(unix.Gettid()))
		c.err = fn()
		close(c.done)
	})
	return c
}

// blockRoutineSignals keeps from this thread the signals that the process survives, and returns the thread's former mask.
//
// After a signal, a thread that waits for a FUSE reply goes on waiting in the state D (request_wait_answer in Linux's fs/fuse/dev.c).
// It would then count as blocked on a lock.
func blockRoutineSignals() (before unix.Sigset_t) {
	var routine unix.Sigset_t
	for _, signal := range [...]unix.Signal{unix.SIGURG, unix.SIGPROF, unix.SIGCHLD, unix.SIGHUP, unix.SIGINT, unix.SIGTERM} {
		routine.Val[0] |= 1 << (signal - 1)
	}
	_ = unix.PthreadSigmask(unix.SIG_BLOCK, &routine, &before) // The arguments are valid.
	return before
}

// startBoundedCall is startCall if slots has room, and else returns nil.
func (m *mount) startBoundedCall(slots chan struct{}, fn func() error) *kernelCall {
	select {
	case slots <- struct{}{}:
	default:
		return nil
	}
	return m.startCall(func() error {
		defer func() { <-slots }()
		return fn()
	})
}

// startBounded runs fn in the background if slots has room. The channel is closed when fn has returned, and nil if it was not begun.
func (m *mount) startBounded(slots chan struct{}, fn func(ctx context.Context)) <-chan struct{} {
	select {
	case slots <- struct{}{}:
	default:
		return nil
	}
	done := make(chan struct{})
	m.wait.Go(func() {
		fn(m.life)
		<-slots
		close(done)
	})
	return done
}

// blocked reports whether the call sleeps on a lock of the kernel. A call that the scheduler has merely not run yet is not blocked.
func (m *mount) blocked(c *kernelCall) bool {
	thread := c.thread.Load()
	return thread != 0 && m.proc.State(thread).Code == 'D' && !closed(c.done)
}

// awaitCall waits until a call has returned, and reports false if it is blocked instead. One look can meet a short sleep in the kernel, so it takes two
// in a row, and none before patience has passed.
func (m *mount) awaitCall(c *kernelCall, patience time.Duration) (returned bool) {
	began, looks := time.Now(), 0
	_ = poll(context.Background(), c.done, func() bool {
		looks++
		if time.Since(began) < patience || !m.blocked(c) {
			looks = 0
		}
		return looks == 2
	})
	return closed(c.done)
}

// awaitWalk waits until a walk to a name has returned, and reports false if the walk waits to look the name up. A walk can also sleep for memory,
// so any other sleep counts only when it has lasted for patience. It must count in the end, since not every kernel names the function that sleeps.
func (m *mount) awaitWalk(c *kernelCall, patience time.Duration) (returned bool) {
	var sleep sleepTimer
	_ = poll(context.Background(), c.done, func() bool {
		asleep := sleep.look(m.blocked(c), time.Now())
		if asleep > notifyWait && m.proc.WaitsToLookUp(c.thread.Load()) {
			return true
		}
		if asleep > patience {
			m.fallbacks[fallbackWalkAsleep].Inc()
		}
		return asleep > patience
	})
	return closed(c.done)
}

// sleepTimer measures for how long looks at a thread have found it asleep.
type sleepTimer struct {
	last   time.Time // zero unless the last look has found the thread asleep
	asleep time.Duration
}

// longestGap bounds what the time between two looks counts for. If the looking thread was held up, the other one may have run meanwhile.
const longestGap = 25 * pollMost

// look notes one look, and returns the length of the sleep so far.
func (s *sleepTimer) look(blocked bool, now time.Time) time.Duration {
	if !blocked {
		*s = sleepTimer{}
		return 0
	}
	if !s.last.IsZero() {
		s.asleep += min(now.Sub(s.last), longestGap)
	}
	s.last = now
	return s.asleep
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Bounds of the pause between two looks at the kernel's state.
const (
	pollFirst = 50 * time.Microsecond
	pollMost  = 2 * time.Millisecond
)

// poll waits until done is closed or until reached, which it calls after each pause, reports true. done may be nil. The error is ctx's.
func poll(ctx context.Context, done <-chan struct{}, reached func() bool) error {
	handover.WillWait(ctx)
	pause := time.NewTimer(pollFirst)
	defer pause.Stop()
	for wait := pollFirst; ; pause.Reset(wait) {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-pause.C:
		}
		if reached() {
			return nil
		}
		wait = min(2*wait, pollMost)
	}
}

// pollUntil is poll for a state that may be reached already.
func pollUntil(ctx context.Context, reached func() bool) error {
	if reached() {
		return nil
	}
	return poll(ctx, nil, reached)
}
