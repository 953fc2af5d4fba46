package fusefs

import (
	"bytes"
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// procfs is a proc(5) of this process's pid namespace, in which the kernel numbers the callers. The nil procfs, which all methods take, is for a
// host that has none: nothing can be read.
type procfs struct {
	dir *os.File
	// uidMap is that of this process's user namespace.
	uidMap []byte
}

// openProcfs opens /proc if it is of this pid namespace. In another one the callers' numbers are those of other processes, so a private instance
// is made, which is attached nowhere. It returns nil if that is refused.
func openProcfs() *procfs {
	if fd, err := unix.Open("/proc", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err == nil {
		if p := ownProcfs(fd); p != nil {
			return p
		}
	}
	config, err := unix.Fsopen("proc", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil
	}
	defer unix.Close(config)
	if unix.FsconfigCreate(config) != nil {
		return nil
	}
	fd, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY|unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
	if err != nil {
		return nil
	}
	return ownProcfs(fd)
}

// ownProcfs takes over fd, the root of a proc(5), and returns nil if that is of another pid namespace.
func ownProcfs(fd int) *procfs {
	p := &procfs{dir: os.NewFile(uintptr(fd), "proc")}
	status, err := p.readFile("self/status")
	// NSpid has one number for each namespace from that of the proc down to the process's own.
	if numbers := statusNumbers(status, "\nNSpid:"); err != nil || len(numbers) > 1 {
		p.close()
		return nil
	}
	p.uidMap, _ = p.readFile("self/uid_map") // A kernel without user namespaces has no such file.
	return p
}

func (p *procfs) close() {
	if p != nil {
		_ = p.dir.Close()
	}
}

// open opens a file by its path below the root.
func (p *procfs) open(path string) (fd int, err error) {
	if p == nil {
		return -1, errors.ErrUnsupported
	}
	conn, err := p.dir.SyscallConn()
	if err != nil {
		return -1, err
	}
	if closed := conn.Control(func(dir uintptr) { fd, err = unix.Openat(int(dir), path, unix.O_RDONLY|unix.O_CLOEXEC, 0) }); closed != nil {
		return -1, closed
	}
	return fd, err
}

func (p *procfs) readFile(path string) ([]byte, error) {
	fd, err := p.open(path)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	for b := make([]byte, 0, 2048); ; b = append(b, 0)[:len(b)] {
		n, err := unix.Read(fd, b[len(b):cap(b)])
		if err != nil {
			return nil, err
		}
		if b = b[:len(b)+n]; len(b) < cap(b) {
			return b, nil
		}
	}
}

// read reads a file of a thread. Thread 0 stands for all that are outside the namespace, and has no files.
func (p *procfs) read(thread uint32, name string) ([]byte, error) {
	return p.readFile(strconv.FormatUint(uint64(thread), 10) + "/" + name)
}

// sharesUserNamespace reports whether a thread's capabilities are of this process's user namespace. It compares the id maps, because the links
// in ns/ need CAP_SYS_PTRACE. Only a process that is privileged here can give another namespace an equal map.
func (p *procfs) sharesUserNamespace(thread uint32) (shares, known bool) {
	if p != nil && p.uidMap == nil {
		return true, true
	}
	m, err := p.read(thread, "uid_map")
	return err == nil && bytes.Equal(m, p.uidMap), err == nil
}

// isKernelThread reports whether a thread is the kernel's own. Every kernel that has id-mapped FUSE mounts tells that.
func (p *procfs) isKernelThread(thread uint32) bool {
	status, _ := p.read(thread, "status")
	return string(statusField(status, "\nKthread:")) == "1"
}

// dying reports whether a thread is gone or has SIGKILL pending: the kernel turns every fatal signal into that. known is false for a thread that
// cannot be seen.
func (p *procfs) dying(thread uint32) (dying, known bool) {
	status, err := p.read(thread, "status")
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

// statusField is the value of a line of proc_pid_status(5), empty if there is none.
func statusField(status []byte, field string) []byte {
	_, rest, _ := bytes.Cut(status, []byte(field))
	value, _, _ := bytes.Cut(rest, []byte("\n"))
	return bytes.TrimSpace(value)
}

// statusNumbers is statusField for a list of decimal numbers.
func statusNumbers(status []byte, field string) (list []uint32) {
	for word := range bytes.FieldsSeq(statusField(status, field)) {
		if n, err := strconv.ParseUint(string(word), 10, 32); err == nil {
			list = append(list, uint32(n))
		}
	}
	return list
}

// statusIDs are a thread's file system ids.
func statusIDs(status []byte) (uid, gid uint32, ok bool) {
	const fsID = 3 // behind the real, the effective and the saved one
	uids, gids := statusNumbers(status, "\nUid:"), statusNumbers(status, "\nGid:")
	if len(uids) <= fsID || len(gids) <= fsID {
		return 0, 0, false
	}
	return uids[fsID], gids[fsID], true
}
