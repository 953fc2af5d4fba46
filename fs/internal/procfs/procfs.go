package procfs

import (
	"bytes"
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// FS is a proc(5) of this process's pid namespace, in which the kernel numbers the callers of a mount. Safe for concurrent use. All methods take the
// nil FS, which stands for a host that has none: nothing can be read.
type FS struct {
	dir *os.File
	// uidMap is that of this process's user namespace.
	uidMap []byte
	// calls is by thread.
	calls [16]callFile
}

// Mount opens /proc if it is of this pid namespace. In another one the callers' numbers are those of other processes, so a private instance
// is made, which is attached nowhere. It returns nil if that is refused.
func Mount() *FS {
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
func ownProcfs(fd int) *FS {
	p := &FS{dir: os.NewFile(uintptr(fd), "proc")}
	status, err := p.readFile("self/status")
	// NSpid has one number for each namespace from that of the proc down to the process's own.
	if numbers := StatusNumbers(status, "\nNSpid:"); err != nil || len(numbers) > 1 {
		p.Close()
		return nil
	}
	p.uidMap, _ = p.readFile("self/uid_map") // A kernel without user namespaces has no such file.
	return p
}

// Close makes every later read fail.
func (p *FS) Close() {
	if p != nil {
		_ = p.dir.Close()
		for i := range p.calls {
			p.calls[i].close()
		}
	}
}

// Open opens a file by its path below the root.
func (p *FS) Open(path string) (fd int, err error) {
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

func (p *FS) readFile(path string) ([]byte, error) {
	fd, err := p.Open(path)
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

// Read reads a file of a thread. Thread 0 stands for all that are outside the namespace, and has no files.
func (p *FS) Read(thread uint32, name string) ([]byte, error) {
	return p.readFile(strconv.FormatUint(uint64(thread), 10) + "/" + name)
}

// statusField is the value of a line of proc_pid_status(5), empty if there is none.
func statusField(status []byte, field string) []byte {
	_, rest, _ := bytes.Cut(status, []byte(field))
	value, _, _ := bytes.Cut(rest, []byte("\n"))
	return bytes.TrimSpace(value)
}

// StatusNumbers is statusField for a list of decimal numbers.
func StatusNumbers(status []byte, field string) (list []uint32) {
	for word := range bytes.FieldsSeq(statusField(status, field)) {
		if n, err := strconv.ParseUint(string(word), 10, 32); err == nil {
			list = append(list, uint32(n))
		}
	}
	return list
}

// StatusIDs are a thread's file system ids.
func StatusIDs(status []byte) (uid, gid uint32, ok bool) {
	const fsID = 3 // behind the real, the effective and the saved one
	uids, gids := StatusNumbers(status, "\nUid:"), StatusNumbers(status, "\nGid:")
	if len(uids) <= fsID || len(gids) <= fsID {
		return 0, 0, false
	}
	return uids[fsID], gids[fsID], true
}

// initialPidNamespace is the inode number that every kernel gives the pid namespace in which all processes can be seen.
const initialPidNamespace = 0xeffffffc

// ShowsAll reports whether this process is in the initial pid namespace.
func (p *FS) ShowsAll() bool {
	fd, err := p.Open("self/ns/pid")
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	return unix.Fstat(fd, &st) == nil && st.Ino == initialPidNamespace
}

// HasCapability reports whether this process has a capability in its effective set.
func HasCapability(number uint) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	return unix.Capget(&header, &sets[0]) == nil && sets[number/32].Effective>>(number%32)&1 != 0
}
