package mountpoint

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
)

// Local is the directory of the local file system at a mount point. It stays reachable when a mount covers it. The methods of a
// Local that could not be opened do nothing.
type Local struct{ dir *os.File }

// OpenLocal opens the local directory at dir. Under a mount that takes CAP_SYS_ADMIN. An automounter's directory is left alone,
// since opening it would mount.
func OpenLocal(dir string) Local {
	real, err := Resolve(dir)
	if err != nil || Automounted(real) {
		return Local{}
	}
	from, name := unix.AT_FDCWD, real
	if _, covered := mounttab.At(real); covered {
		// A clone that is not recursive has none of the mounts below it.
		from, err = unix.OpenTree(unix.AT_FDCWD, filepath.Dir(real), unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return Local{}
		}
		defer unix.Close(from)
		name = filepath.Base(real)
	}
	fd, err := unix.Openat(from, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return Local{}
	}
	return Local{os.NewFile(uintptr(fd), real)}
}

// Close releases the directory.
func (l Local) Close() {
	if l.dir != nil {
		l.dir.Close()
	}
}

// Entry returns the name of one entry, or "" if the directory is empty. Call it once.
func (l Local) Entry() string {
	if l.dir == nil {
		return ""
	}
	names, _ := l.dir.Readdirnames(1)
	if len(names) == 0 {
		return ""
	}
	return names[0]
}

// immutableFlag is FS_IMMUTABLE_FL of ioctl_iflags(2).
const immutableFlag = 0x10

// Freeze makes the directory immutable until thaw is called. That takes CAP_LINUX_IMMUTABLE and a file system with the flag; without
// them, or if the directory is immutable already, neither does anything.
func (l Local) Freeze() (thaw func() error) {
	nothing := func() error { return nil }
	if l.dir == nil {
		return nothing
	}
	fd := int(l.dir.Fd())
	flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
	if err != nil || flags&immutableFlag != 0 {
		return nothing
	}
	if unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags|immutableFlag)) != nil {
		return nothing
	}
	return func() error { return unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags)) }
}
