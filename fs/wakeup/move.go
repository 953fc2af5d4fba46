package wakeup

import (
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// processor tells where the calling thread runs at this moment.
func processor() int {
	var cpu uint32
	_, _, _ = unix.RawSyscall(unix.SYS_GETCPU, uintptr(unsafe.Pointer(&cpu)), 0, 0) // It fails for a bad address only.
	return int(cpu)
}

// MoveTo takes the calling thread to a processor, if it is allowed there. The thread's affinity is as before afterwards.
func MoveTo(cpu int) {
	if cpu >= 0 && cpu != processor() {
		move(cpu, true)
	}
}

// MoveOff takes the calling thread away from a processor, if it is allowed on another one. The thread's affinity is as before afterwards.
func MoveOff(cpu int) {
	if cpu == processor() {
		move(cpu, false)
	}
}

func move(cpu int, to bool) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var allowed, wanted unix.CPUSet
	if unix.SchedGetaffinity(0, &allowed) != nil || !allowed.IsSet(cpu) {
		return
	}
	if to {
		wanted.Set(cpu)
	} else {
		wanted = allowed
		wanted.Clear(cpu)
	}
	if unix.SchedSetaffinity(0, &wanted) == nil { // An empty set is refused.
		_ = unix.SchedSetaffinity(0, &allowed)
	}
}
