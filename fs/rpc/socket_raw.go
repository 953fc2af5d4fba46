//go:build !race

package rpc

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// moveBytes is read(2) or write(2) without a word to the scheduler.
func moveBytes(call, fd uintptr, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
