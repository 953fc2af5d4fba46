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
		MoveOff(cpu)
		if err := unix.SchedGetaffinity(0, &after); err != nil || after != before {
			t.Fatalf("after a move to %d: %v (%v), want %v", cpu, after, err, before)
		}
	}
}

func TestMoveOffTheOnlyProcessorStays(t *testing.T) {
	runtime.LockOSThread() // The thread ends with the test.
	var one, after unix.CPUSet
	cpu := processor()
	one.Set(cpu)
	if err := unix.SchedSetaffinity(0, &one); err != nil {
		t.Fatal(err)
	}
	MoveOff(cpu)
	if err := unix.SchedGetaffinity(0, &after); err != nil || after != one || processor() != cpu {
		t.Errorf("on %d with %v (%v), want %d alone", processor(), after, err, cpu)
	}
}

func TestSharingIsToldOnceInSoManySpins(t *testing.T) {
	w := Waiter{shared: 3}
	if w.Shares(4) || !w.Shares(3) || w.Shares(3) || !w.Shares(0) {
		t.Errorf("%+v", w)
	}
}
