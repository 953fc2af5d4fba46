package procfs

import (
	"bytes"
	"context"
	"math"
	"runtime"
	"strconv"
	"time"

	"github.com/strakefs/strake/internal/base/handover"
	"golang.org/x/sys/unix"
)

// SystemCall is the call that a thread waits in (proc_pid_syscall(5)). It tells what a FUSE request is for, which the request does not.
type SystemCall struct {
	// Number is -1 where there is none or the thread is running.
	Number int
	// Compat says that its stack lies below 4 GiB: most likely a 32-bit program has made it, whose calls have other numbers.
	Compat bool
	// Running says that the thread has not gone to sleep, so its call cannot be read yet.
	Running       bool
	ThirdArgument uint64
	// LastArgument is the sixth one.
	LastArgument uint64
}

// CallOf is the call of a thread. known is false for a thread that this process may not look at.
func (p *FS) CallOf(thread uint32) (call SystemCall, known bool) {
	if p == nil {
		return SystemCall{Number: -1}, false
	}
	var text [callTextMax]byte
	n, err := p.calls[thread%uint32(len(p.calls))].read(p, thread, text[:])
	if err != nil {
		return SystemCall{Number: -1}, false
	}
	return parseSystemCall(text[:n]), true
}

// AwaitCall is CallOf for a thread that waits for a reply, and may not have gone to sleep yet. It waits until the thread has, or ctx ends.
func (p *FS) AwaitCall(ctx context.Context, thread uint32) SystemCall {
	for ; ; time.Sleep(50 * time.Microsecond) {
		if call, _ := p.CallOf(thread); !call.Running || ctx.Err() != nil {
			return call
		}
		handover.WillWait(ctx)
	}
}

// parseSystemCall reads the call's number, its six arguments, the stack pointer and the program counter.
func parseSystemCall(text []byte) SystemCall {
	first, _, _ := bytes.Cut(text, []byte(" "))
	number, err := strconv.Atoi(string(first))
	if err != nil || bytes.HasSuffix(text, []byte(" 0x0\n")) { // A worker of io_uring shows its maker's call, and no program counter.
		return SystemCall{Number: -1, Running: bytes.HasPrefix(text, []byte("running"))}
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
	var third uint64
	for range 3 {
		third, _ = dropWord()
	}
	return SystemCall{Number: number, Compat: err == nil && stack <= math.MaxUint32, ThirdArgument: third, LastArgument: last}
}

// The numbers of lseek and _llseek for 32-bit programs, which are the same on x86 and arm.
const compatLseek, compatLlseek = 19, 140

// HoldsInode reports whether the call asks for a file's attributes with the inode's lock held.
func (c SystemCall) HoldsInode() bool {
	if c.Compat && (c.Number == compatLseek || c.Number == compatLlseek) {
		return true
	}
	switch c.Number {
	case unix.SYS_LSEEK, unix.SYS_UTIMENSAT, unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_FSETXATTR, unix.SYS_SETXATTRAT,
		unix.SYS_REMOVEXATTR, unix.SYS_LREMOVEXATTR, unix.SYS_FREMOVEXATTR, unix.SYS_REMOVEXATTRAT:
		return true
	}
	return false
}

// Writes reports whether the call writes to a file.
func (c SystemCall) Writes() bool {
	switch c.Number {
	case unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_WRITEV, unix.SYS_PWRITEV, unix.SYS_PWRITEV2, unix.SYS_IO_SUBMIT, unix.SYS_IO_URING_ENTER,
		unix.SYS_SENDFILE, unix.SYS_SPLICE, unix.SYS_COPY_FILE_RANGE:
		return true
	}
	return false
}

// Chowns reports whether the call is chown(2) or one of its variants.
func (c SystemCall) Chowns() bool {
	const chown, lchown = 92, 94 // Newer architectures lack these two.
	isLegacyCall := runtime.GOARCH == "amd64" && (c.Number == chown || c.Number == lchown)
	return !c.Compat && (c.Number == unix.SYS_FCHOWNAT || c.Number == unix.SYS_FCHOWN || isLegacyCall)
}

// OnlyChecks reports whether a thread waits for a directory's attributes to check permission and no more: calls that open, make, move or
// remove a name return none. The kernel asks twice for each. Knowing this gives 1.33 times the creates of two clients in one directory
// (docs/design-client.md, "Scheduling"). For other calls, such as stat(2), only the thread's stack in the kernel tells.
func (p *FS) OnlyChecks(thread uint32) bool {
	call, known := p.callOfSender(thread)
	return call.namesOnly() || (known && !call.Running && p.waitsInPermissionCheck(thread))
}

// CreatesExclusively reports whether a thread waits for the lookup of the very name that it is creating with O_EXCL. It needs CAP_SYS_ADMIN.
func (p *FS) CreatesExclusively(thread uint32) bool {
	const exclusive = unix.O_CREAT | unix.O_EXCL
	call, _ := p.callOfSender(thread)
	if call.Number != unix.SYS_OPENAT || call.Compat || call.ThirdArgument&(exclusive|unix.O_PATH) != exclusive {
		return false
	}
	stack, err := p.Read(thread, "stack")
	return err == nil && looksUpLastName(stack)
}

// looksUpLastName reports whether a kernel stack is that of the lookup in fuse_atomic_open. Some kernels also print frames that have
// returned, so none may be of another lookup.
func looksUpLastName(stack []byte) bool {
	has := func(function string) bool { return bytes.Contains(stack, []byte(function)) }
	return has(" fuse_atomic_open+") && !has("revalidate") && !has("lookup_slow") && !has("link_path_walk")
}

// callOfSender is CallOf for a thread that has just sent a request.
func (p *FS) callOfSender(thread uint32) (call SystemCall, known bool) {
	call, known = p.CallOf(thread)
	for looks := 0; call.Running && looks < sleepLooks; looks++ { // Waking this process may have taken the processor from the thread.
		_, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
		call, known = p.CallOf(thread)
	}
	return call, known
}

// sleepLooks bounds how often a thread that has just sent a request is looked at until it sleeps.
const sleepLooks = 4

// waitsInPermissionCheck reports whether the stack of a sleeping thread shows that. Reading it needs CAP_SYS_ADMIN.
func (p *FS) waitsInPermissionCheck(thread uint32) bool {
	stack, err := p.Read(thread, "stack")
	return err == nil && bytes.Contains(stack, []byte(" fuse_permission+"))
}

// namesOnly reports whether the call opens, makes, moves or removes a name.
func (c SystemCall) namesOnly() bool {
	const rename, mkdir, rmdir, unlink = 82, 83, 84, 87 // Newer architectures lack these four.
	switch c.Number {
	case unix.SYS_OPENAT, unix.SYS_UNLINKAT, unix.SYS_MKDIRAT, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2:
		return !c.Compat
	case rename, mkdir, rmdir, unlink:
		return !c.Compat && runtime.GOARCH == "amd64"
	}
	return false
}

// ShowsCalls reports whether this process may look at the calls of other users' threads.
func (p *FS) ShowsCalls() bool {
	_, known := p.CallOf(uint32(unix.Getpid()))
	return known && HasCapability(unix.CAP_SYS_PTRACE)
}
