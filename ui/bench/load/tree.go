package load

import (
	"cmp"
	"context"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The buffer sizes of the GNU tools that the phases of a Tree imitate.
const (
	tarBlockBytes  = 512
	tarRecordBytes = 20 * tarBlockBytes // no write crosses a record of the archive
	findArgsBytes  = 128 << 10          // of the paths that one cat gets
	catReadBytes   = 128 << 10
	readdirBytes   = 32 << 10
)

// treePhase is the task that goes through a Tree. It counts files and directories.
type treePhase struct {
	*task
	buf   []byte
	probe bool // read the start of each directory before listing it, as rm does to see whether it is empty
}

// runTree calls work in one task, with dir open.
func runTree(ctx context.Context, dir string, work func(p treePhase, fd int) error) (Rate, error) {
	buf := make([]byte, catReadBytes)
	return team{}.run(ctx, func(t *task) error {
		return withFile(dir, unix.O_RDONLY|unix.O_DIRECTORY, func(fd int) error { return work(treePhase{task: t, buf: buf}, fd) })
	})
}

// Unpack creates the tree in dir as `tar -x` by root does: every entry also gets its time, owner and mode. The Rate counts entries.
func (t Tree) Unpack(ctx context.Context, dir string) (Rate, error) {
	return runTree(ctx, dir, func(p treePhase, fd int) error {
		u := unpacker{task: p.task, top: fd, uid: unix.Geteuid(), gid: unix.Getegid(), times: [2]unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Sec: 1e9}}}
		return u.entry(t.root, t.root.name)
	})
}

type unpacker struct {
	*task
	top           int // the descriptor that paths are relative to
	uid, gid      int
	times         [2]unix.Timespec
	archiveOffset int
}

func (u *unpacker) entry(e *treeEntry, path string) (err error) {
	u.archiveOffset += -u.archiveOffset&(tarBlockBytes-1) + tarBlockBytes // padding and a header
	if e.isDir() {
		err = u.dir(e, path)
	} else {
		err = named("unpack", path, u.file(e.content, path))
	}
	if err == nil {
		u.count(1)
	}
	return err
}

func (u *unpacker) dir(e *treeEntry, path string) error {
	if err := unix.Mkdirat(u.top, path, 0o700); err != nil {
		return named("mkdir", path, err)
	}
	for _, child := range e.children {
		if err := u.entry(child, path+"/"+child.name); err != nil || u.over.Load() {
			return err
		}
	}
	return named("set the attributes of", path, u.setDirAttributes(path))
}

func (u *unpacker) setDirAttributes(path string) error {
	if err := unix.UtimesNanoAt(u.top, path, u.times[:], unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if err := unix.Fchownat(u.top, path, u.uid, u.gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	return unix.Fchmodat(u.top, path, 0o755, 0)
}

func (u *unpacker) file(content []byte, path string) error {
	fd, err := unix.Openat(u.top, path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NONBLOCK|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	for offset := 0; offset < len(content) && err == nil; {
		size := min(len(content)-offset, tarRecordBytes-u.archiveOffset%tarRecordBytes)
		err = transfer(unix.Pwrite, fd, content[offset:][:size], int64(offset))
		offset += size
		u.archiveOffset += size
	}
	if err == nil {
		err = futimens(fd, &u.times)
	}
	if err == nil {
		err = unix.Fchown(fd, u.uid, u.gid)
	}
	if err == nil {
		err = unix.Fchmod(fd, 0o644)
	}
	closeErr := unix.Close(fd)
	return cmp.Or(err, closeErr)
}

// futimens is futimens(3). unix.Futimes would look up a path in /proc.
func futimens(fd int, times *[2]unix.Timespec) error {
	if _, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(fd), 0, uintptr(unsafe.Pointer(times)), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}

// Read reads the tree in dir as `find -type f -exec cat {} +` does: it lists directories until it has a batch of paths, and then reads those files.
// The Rate counts entries. It returns ErrContent unless all names and bytes are as Unpack made them.
func (t Tree) Read(ctx context.Context, dir string) (Rate, error) {
	type file struct {
		path    string
		content []byte
	}
	return runTree(ctx, dir, func(p treePhase, fd int) error {
		var batch []file
		argsBytes := 0
		cat := func() error {
			err := p.repeat(int64(len(batch)), func(i int64) error { return readWhole(batch[i].path, p.buf, batch[i].content) })
			batch = batch[:0]
			argsBytes = 0
			return err
		}
		err := p.walk(fd, dir, t.root, func(_ int, path string, e *treeEntry) error {
			if e.isDir() {
				p.count(1)
				return nil
			}
			batch = append(batch, file{path, e.content})
			if argsBytes += len(path) + 1; argsBytes < findArgsBytes {
				return nil
			}
			return cat()
		})
		if err != nil {
			return err
		}
		return cat()
	})
}

// Remove removes the tree from dir as `rm -rf` does. The Rate counts entries. It returns ErrContent unless all names are as Unpack made them.
func (t Tree) Remove(ctx context.Context, dir string) (Rate, error) {
	return runTree(ctx, dir, func(p treePhase, fd int) error {
		p.probe = true
		return p.walk(fd, dir, t.root, func(parent int, path string, e *treeEntry) error {
			flags := 0
			if e.isDir() {
				flags = unix.AT_REMOVEDIR
			}
			if err := unix.Unlinkat(parent, e.name, flags); err != nil {
				return named("remove", path, err)
			}
			p.count(1)
			return nil
		})
	})
}

// walk visits what is below e in the order of the file system's listings, and then e. Like fts(3), it stats directories only.
func (p treePhase) walk(parent int, parentPath string, e *treeEntry, visit func(parent int, path string, e *treeEntry) error) error {
	path := parentPath + "/" + e.name
	if !e.isDir() {
		return visit(parent, path, e)
	}
	if err := unix.Fstatat(parent, e.name, new(unix.Stat_t), unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return named("stat", path, err)
	}
	if p.probe {
		err := withDirAt(parent, e.name, path, func(fd int) error {
			_, err := unix.Getdents(fd, p.buf[:readdirBytes])
			return named("list", path, err)
		})
		if err != nil {
			return err
		}
	}
	err := withDirAt(parent, e.name, path, func(fd int) error {
		children, err := p.list(fd, e)
		err = named("list", path, err)
		for i := 0; i < len(children) && err == nil && !p.over.Load(); i++ {
			err = p.walk(fd, path, children[i], visit)
		}
		return err
	})
	if err != nil || p.over.Load() {
		return err
	}
	return visit(parent, path, e)
}

// withDirAt opens and stats a directory in parent, as opendir(3) does, calls use and closes it. path is for errors.
func withDirAt(parent int, name, path string, use func(fd int) error) error {
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return named("open", path, err)
	}
	err = named("stat", path, unix.Fstat(fd, new(unix.Stat_t)))
	if err == nil {
		err = use(fd)
	}
	closeErr := named("close", path, unix.Close(fd))
	return cmp.Or(err, closeErr)
}

// list returns the children of dir, which is open as fd, in the order in which the file system lists them.
func (p treePhase) list(fd int, dir *treeEntry) (children []*treeEntry, err error) {
	for {
		n, err := unix.Getdents(fd, p.buf[:readdirBytes])
		if err != nil {
			return nil, err
		}
		if n == 0 {
			break
		}
		_, _, names := unix.ParseDirent(p.buf[:n], -1, nil)
		for _, name := range names {
			child, ok := dir.byName[name]
			if !ok {
				return nil, ErrContent
			}
			children = append(children, child)
		}
	}
	if len(children) != len(dir.children) {
		return nil, ErrContent
	}
	return children, nil
}
