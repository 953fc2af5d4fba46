package fusefs

import (
	"bytes"
	"strconv"

	"golang.org/x/sys/unix"
)

// This file finds out what a GETATTR is for, which the kernel does not tell, by the system call that its thread waits in (proc_pid_syscall(5)).

// callOf is the number of that call, -1 where there is none or the thread is running. known is false for a thread that this process may not look at.
func callOf(thread uint32) (call int, known bool) {
	fd, err := unix.Open("/proc/"+strconv.FormatUint(uint64(thread), 10)+"/syscall", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, false
	}
	defer unix.Close(fd)
	var text [256]byte
	n, err := unix.Read(fd, text[:])
	if err != nil {
		return -1, false
	}
	number, _, _ := bytes.Cut(text[:n], []byte(" "))
	call, err = strconv.Atoi(string(number))
	if err != nil || bytes.HasSuffix(text[:n], []byte(" 0x0\n")) { // A worker of io_uring shows its maker's call, and no program counter.
		return -1, true
	}
	return call, true
}

// holdsInode reports whether a thread that waits for a file's attributes has its lock: these calls ask with it held.
func holdsInode(thread uint32) (holds, known bool) {
	call, known := callOf(thread)
	switch call {
	case unix.SYS_LSEEK, unix.SYS_UTIMENSAT, unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_FSETXATTR, unix.SYS_SETXATTRAT,
		unix.SYS_REMOVEXATTR, unix.SYS_LREMOVEXATTR, unix.SYS_FREMOVEXATTR, unix.SYS_REMOVEXATTRAT:
		return true, true
	}
	return false, known
}

// onlyChecks reports whether a thread waits for a folder's attributes to check permission and no more: an open returns none. The kernel asks
// twice for each create.
func onlyChecks(thread uint32) bool {
	call, _ := callOf(thread)
	return call == unix.SYS_OPENAT
}
