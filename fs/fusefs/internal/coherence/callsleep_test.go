package coherence

import (
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/fs/stats"
)

// sleepUninterruptibly keeps its thread in the state D, in which the parent of a vfork waits for the child.
//
//go:norace
func sleepUninterruptibly(d time.Duration) error {
	span := unix.NsecToTimespec(int64(d))
	child, _, errno := syscall.RawSyscall(unix.SYS_CLONE, unix.CLONE_VFORK|uintptr(unix.SIGCHLD), 0, 0)
	if errno != 0 {
		return errno
	}
	if child == 0 { // The child has no Go runtime.
		_, _, _ = syscall.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&span)), 0, 0)
		_, _, _ = syscall.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
	}
	_, err := unix.Wait4(int(child), nil, 0, nil)
	return err
}

// A walk that sleeps in memory reclaim still reaches the name's dentry. Giving it up would leave a stale name in the kernel.
func TestWalkThatSleepsForNoLockIsAwaited(t *testing.T) {
	m := &mount{proc: procfs.Mount()}
	defer m.proc.Close()
	call := m.startCall(func() error { return sleepUninterruptibly(200 * time.Millisecond) })
	if !m.awaitWalk(call, time.Hour) {
		t.Error("the walk counts as blocked on a lock")
	}
	if <-call.done; call.err != nil {
		t.Fatal(call.err)
	}
}

func TestWalkThatSleepsForLongCountsAsBlocked(t *testing.T) {
	m := &mount{proc: procfs.Mount()}
	defer m.proc.Close()
	m.fallbacks[fallbackWalkAsleep] = new(stats.Tally)
	var stop atomic.Bool
	defer m.wait.Wait()
	defer stop.Store(true)
	call := m.startCall(func() (err error) {
		for err == nil && !stop.Load() {
			err = sleepUninterruptibly(100 * time.Millisecond)
		}
		return err
	})
	if m.awaitWalk(call, 10*time.Millisecond) {
		t.Errorf("the walk has returned %v", call.err)
	}
}

// The host stalls for a minute before each look, as a paused virtual machine does.
func TestStallOfTheLookingThreadIsNoSleepOfTheWalk(t *testing.T) {
	var sleep sleepTimer
	now := time.Now()
	for i, tt := range []struct {
		blocked bool
		want    time.Duration
	}{{false, 0}, {true, 0}, {true, longestGap}, {true, 2 * longestGap}, {false, 0}, {true, 0}} {
		now = now.Add(time.Minute)
		if got := sleep.look(tt.blocked, now); got != tt.want {
			t.Errorf("after look %d the walk has slept for %v, want %v", i, got, tt.want)
		}
	}
}
