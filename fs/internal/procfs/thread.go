package procfs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// ThreadState is what a thread is doing. It is not read from proc_pid_stat(5), which waits for an execve(2) that may be closing a file of this mount.
type ThreadState struct {
	// Code is 'R' for runnable, 'D' for blocked on a kernel lock or I/O, 'S' for asleep, and 0 for a thread that is gone or cannot be seen.
	Code byte
	// Ran is its processor time, if it is runnable.
	Ran time.Duration
}

// State looks at a thread once.
func (p *FS) State(thread uint32) (s ThreadState) {
	status, err := p.Read(thread, "status")
	if errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM) {
		return ThreadState{Code: 'R'} // Nothing is known of the thread for now, so it has not been seen to move.
	}
	if code := statusField(status, "\nState:"); len(code) > 0 {
		s.Code = code[0]
	}
	if s.Code == 'R' {
		s.Ran, _ = p.processorTime(thread)
	}
	return s
}

func (p *FS) processorTime(thread uint32) (time.Duration, error) {
	text, err := p.Read(thread, "schedstat")
	if err != nil {
		return 0, err
	}
	first, _, _ := bytes.Cut(text, []byte(" "))
	nanoseconds, err := strconv.ParseInt(string(first), 10, 64)
	return time.Duration(nanoseconds), err
}

// BusyThreads lists the threads of all processes that are runnable or blocked. It leaves out those without memory of their own, which make no
// system call: the kernel's threads, and those that are exiting.
func (p *FS) BusyThreads() (busy []uint32) {
	seen := map[uint32]bool{}
	for _, process := range p.numbersIn(".") {
		// The kernel may skip threads of a process if one ends during the listing, so such a listing is repeated.
		for anyEnded := true; anyEnded; {
			anyEnded = false
			for _, thread := range p.numbersIn(strconv.FormatUint(uint64(process), 10) + "/task") {
				if seen[thread] {
					continue
				}
				seen[thread] = true
				status, _ := p.Read(thread, "status")
				state := statusField(status, "\nState:")
				if len(state) == 0 {
					anyEnded = true
				} else if (state[0] == 'R' || state[0] == 'D') && hasMemory(status) {
					busy = append(busy, thread)
				}
			}
		}
	}
	return busy
}

// MayHaveOpen reports whether a thread may have a descriptor of a file with this inode number. It says yes where /proc does not tell: without the
// right to trace the thread, and before Linux 5.14. It sends no request to any file system.
func (p *FS) MayHaveOpen(thread uint32, inode uint64) bool {
	descriptors := p.numbersIn(strconv.FormatUint(uint64(thread), 10) + "/fdinfo")
	for _, fd := range descriptors {
		info, err := p.Read(thread, "fdinfo/"+strconv.FormatUint(uint64(fd), 10))
		if errors.Is(err, unix.ENOENT) { // It has been closed since the listing.
			continue
		}
		number, err := strconv.ParseUint(string(statusField(info, "\nino:")), 10, 64)
		if err != nil || number == inode {
			return true
		}
	}
	return len(descriptors) == 0
}

// numbersIn lists the entries of a directory that are numbers.
func (p *FS) numbersIn(path string) (numbers []uint32) {
	fd, err := p.Open(path)
	if err != nil {
		return nil
	}
	dir := os.NewFile(uintptr(fd), path)
	defer dir.Close()
	names, _ := dir.Readdirnames(0) // It fails for a process that has ended.
	for _, name := range names {
		if n, err := strconv.ParseUint(name, 10, 32); err == nil {
			numbers = append(numbers, uint32(n))
		}
	}
	return numbers
}

// hasMemory reports whether the text of /proc/TID/status is that of a thread with an address space.
func hasMemory(status []byte) bool { return len(statusField(status, "\nVmSize:")) > 0 }

// ShowsThreads reports whether State works.
func (p *FS) ShowsThreads() bool {
	ran, _ := p.processorTime(uint32(unix.Getpid()))
	return ran > 0
}

// WaitsForDentry reports whether a blocked thread waits for another thread's lookup of a name.
func (p *FS) WaitsForDentry(thread uint32) bool {
	return p.sleepsIn(thread, "d_alloc_parallel", "d_wait_lookup")
}

// WaitsToLookUp reports whether a blocked thread is known to wait in the lookup of a name for which the kernel has no valid dentry.
// The compiler may have inlined lookup_slow into walk_component.
func (p *FS) WaitsToLookUp(thread uint32) bool {
	return p.sleepsIn(thread, "lookup_slow", "walk_component", "fuse_lock_inode") || p.WaitsForDentry(thread)
}

// sleepsIn reports whether a thread sleeps in one of some functions of the kernel. The compiler may have added a suffix to the name.
func (p *FS) sleepsIn(thread uint32, functions ...string) bool {
	at, _ := p.Read(thread, "wchan")
	return slices.ContainsFunc(functions, func(name string) bool { return bytes.HasPrefix(at, []byte(name)) })
}

// Dying reports whether a thread is gone or has SIGKILL pending: the kernel turns every fatal signal into that. known is false for a thread that
// cannot be seen.
func (p *FS) Dying(thread uint32) (dying, known bool) {
	status, err := p.Read(thread, "status")
	if err != nil {
		gone := thread != 0 && errors.Is(unix.Kill(int(thread), 0), unix.ESRCH)
		return gone, gone
	}
	const sigkill = 1 << (unix.SIGKILL - 1)
	for _, field := range []string{"\nSigPnd:", "\nShdPnd:"} {
		if n, err := strconv.ParseUint(string(statusField(status, field)), 16, 64); err == nil && n&sigkill != 0 {
			return true, true
		}
	}
	return exitsBySignal(status), true
}

// Exiting reports whether a thread has released its memory on its way out. It then closes its files, and no signal reaches it any more.
func (p *FS) Exiting(thread uint32) bool {
	status, err := p.Read(thread, "status")
	return err == nil && !hasMemory(status)
}

// survivable has a bit for each signal whose default action does not end a process (signal(7)).
const survivable = 1<<(unix.SIGCHLD-1) | 1<<(unix.SIGCONT-1) | 1<<(unix.SIGURG-1) | 1<<(unix.SIGWINCH-1) |
	1<<(unix.SIGSTOP-1) | 1<<(unix.SIGTSTP-1) | 1<<(unix.SIGTTIN-1) | 1<<(unix.SIGTTOU-1)

// exitsBySignal reports whether the text of /proc/TID/status shows a thread that a signal such as SIGTERM has killed, and that is closing its files. By
// then it has taken its own SIGKILL and released its memory; only the original signal is still pending. Nothing can interrupt it a second time, so its
// close must not wait for a server that is away.
func exitsBySignal(status []byte) bool {
	if hasMemory(status) {
		return false
	}
	signals := func(field string) uint64 {
		text := statusField(status, "\n"+field+":")
		set, _ := strconv.ParseUint(string(text), 16, 64) // A field that is missing has no signals.
		return set
	}
	pending := signals("SigPnd") | signals("ShdPnd")
	return pending&^(signals("SigBlk")|signals("SigIgn")|signals("SigCgt")|survivable) != 0
}

// TakesWideOffsets reports whether a thread is sure to take directory offsets of 63 bits: one of a 64-bit program, or of the kernel, such as nfsd. A
// request does not tell, so this looks at the thread's auxiliary vector. It is false for a thread that this process may not look at.
func (p *FS) TakesWideOffsets(thread uint32) bool {
	vector, err := p.Read(thread, "auxv")
	isEmpty := err == nil && len(vector) == 0
	if errors.Is(err, unix.ESRCH) || isEmpty { // It has no memory of its own.
		return true
	}
	// The vector is pairs of words, a small type and a value. In a 32-bit program the first eight bytes are both, and the value is not 0.
	const typeMax = 1 << 16
	return err == nil && len(vector) >= 8 && binary.NativeEndian.Uint64(vector) < typeMax
}

// SharesUserNamespace reports whether a thread's capabilities are of this process's user namespace. It compares the id maps, because the links
// in ns/ need CAP_SYS_PTRACE. Only a process that is privileged here can give another namespace an equal map.
func (p *FS) SharesUserNamespace(thread uint32) (shares, known bool) {
	if p != nil && p.uidMap == nil {
		return true, true
	}
	m, err := p.Read(thread, "uid_map")
	return err == nil && bytes.Equal(m, p.uidMap), err == nil
}

// IsKernelThread reports whether a thread is the kernel's own. Every kernel that has id-mapped FUSE mounts tells that.
func (p *FS) IsKernelThread(thread uint32) bool {
	status, _ := p.Read(thread, "status")
	return string(statusField(status, "\nKthread:")) == "1"
}
