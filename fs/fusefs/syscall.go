package fusefs

import (
	"bytes"
	"math"
	"strconv"

	"golang.org/x/sys/unix"
)

// This file finds out what a GETATTR is for, which the kernel does not tell, by the system call that its thread waits in (proc_pid_syscall(5)).

// systemCall is the call that a thread waits in.
type systemCall struct {
	// number is -1 where there is none or the thread is running.
	number int
	// compat says that its stack lies below 4 GiB: most likely a 32-bit program has made it, whose calls have other numbers.
	compat bool
	// running says that the thread has not gone to sleep, so its call cannot be read yet.
	running bool
	// lastArgument is the sixth one.
	lastArgument uint64
}

// callOf is the call of a thread. known is false for a thread that this process may not look at.
func (p *procfs) callOf(thread uint32) (call systemCall, known bool) {
	fd, err := p.open(strconv.FormatUint(uint64(thread), 10) + "/syscall")
	if err != nil {
		return systemCall{number: -1}, false
	}
	defer unix.Close(fd)
	var text [256]byte
	n, err := unix.Read(fd, text[:])
	if err != nil {
		return systemCall{number: -1}, false
	}
	return parseSystemCall(text[:n]), true
}

// parseSystemCall reads the call's number, its six arguments, the stack pointer and the program counter.
func parseSystemCall(text []byte) systemCall {
	first, _, _ := bytes.Cut(text, []byte(" "))
	number, err := strconv.Atoi(string(first))
	if err != nil || bytes.HasSuffix(text, []byte(" 0x0\n")) { // A worker of io_uring shows its maker's call, and no program counter.
		return systemCall{number: -1, running: bytes.HasPrefix(text, []byte("running"))}
	}
	dropWord := func() (uint64, error) {
		at := bytes.LastIndexByte(text, ' ')
		word := text[at+1:]
		text = text[:max(at, 0)]
		return strconv.ParseUint(string(word), 0, 64)
	}
	text = text[:max(bytes.LastIndexByte(text, ' '), 0)]
	stack, err := dropWord()
	last, _ := dropWord()
	return systemCall{number: number, compat: err == nil && stack <= math.MaxUint32, lastArgument: last}
}

// The numbers of lseek and _llseek for 32-bit programs, which are the same on x86 and arm.
const compatLseek, compatLlseek = 19, 140

// holdsInode reports whether the call asks for a file's attributes with the inode's lock held.
func (c systemCall) holdsInode() bool {
	if c.compat && (c.number == compatLseek || c.number == compatLlseek) {
		return true
	}
	switch c.number {
	case unix.SYS_LSEEK, unix.SYS_UTIMENSAT, unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_FSETXATTR, unix.SYS_SETXATTRAT,
		unix.SYS_REMOVEXATTR, unix.SYS_LREMOVEXATTR, unix.SYS_FREMOVEXATTR, unix.SYS_REMOVEXATTRAT:
		return true
	}
	return false
}

// writes reports whether the call writes to a file.
func (c systemCall) writes() bool {
	switch c.number {
	case unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_WRITEV, unix.SYS_PWRITEV, unix.SYS_PWRITEV2, unix.SYS_IO_SUBMIT, unix.SYS_IO_URING_ENTER,
		unix.SYS_SENDFILE, unix.SYS_SPLICE, unix.SYS_COPY_FILE_RANGE:
		return true
	}
	return false
}

// onlyChecks reports whether a thread waits for a folder's attributes to check permission and no more: an open returns none. The kernel asks
// twice for each create.
func (p *procfs) onlyChecks(thread uint32) bool {
	call, _ := p.callOf(thread)
	return call.number == unix.SYS_OPENAT && !call.compat
}

// showsCalls reports whether this process may look at the calls of other users' threads.
func (p *procfs) showsCalls() bool {
	_, known := p.callOf(uint32(unix.Getpid()))
	return known && hasCapability(unix.CAP_SYS_PTRACE)
}
