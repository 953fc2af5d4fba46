package coherence

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCallIsNotInterruptedByTheRuntime sends a call's thread the signal by which Go preempts goroutines. A thread that gets a signal while
// it waits for a FUSE reply goes on waiting in the state D, and would count as blocked on a lock.
func TestCallIsNotInterruptedByTheRuntime(t *testing.T) {
	m := new(mount)
	call := m.startCall(func() error {
		return unix.Nanosleep(&unix.Timespec{Nsec: 100e6}, nil)
	})
	for !closed(call.done) {
		if thread := call.thread.Load(); thread != 0 {
			_ = unix.Tgkill(os.Getpid(), int(thread), unix.SIGURG) // The call may have ended.
		}
	}
	if call.err != nil {
		t.Errorf("the call has ended with %v", call.err)
	}
}
