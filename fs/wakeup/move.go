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
	if cpu < 0 || cpu == processor() {
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var allowed, one unix.CPUSet
	if unix.SchedGetaffinity(0, &allowed) != nil || !allowed.IsSet(cpu) {
		return
	}
	if one.Set(cpu); unix.SchedSetaffinity(0, &one) == nil {
		_ = unix.SchedSetaffinity(0, &allowed) // It has that processor at least.
	}
}
