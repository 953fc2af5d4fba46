package coherence

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestSlowProbeIsNotRepeated has the case of a busy host. Only a real kernel blocks a probe: see make test-kernels.
func TestSlowProbeIsNotRepeated(t *testing.T) {
	calls, err := newFakeKernel(t).cache.repeatWhileBlocked(func() error {
		time.Sleep(50 * probePause)
		return unix.EIO
	})
	if len(calls) != 1 || !errors.Is(err, unix.EIO) {
		t.Errorf("%d calls with the result %v, want 1 with EIO", len(calls), err)
	}
}
