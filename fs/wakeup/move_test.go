package wakeup

import (
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAMoveLeavesTheAffinityAsItWas(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		t.Fatal(err)
	}
	for _, cpu := range []int{0, 1, 0, -1, 1 << 20} {
		MoveTo(cpu)
		if err := unix.SchedGetaffinity(0, &after); err != nil || after != before {
			t.Fatalf("after a move to %d: %v (%v), want %v", cpu, after, err, before)
		}
	}
}
