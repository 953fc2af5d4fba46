package treecopy

import (
	"errors"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

// flusher has an open directory on each file system of the destination. Safe for concurrent use.
type flusher struct {
	byDevice sync.Map // uint64 to fileSystem
}

// add must precede the first write to the directory's file system: syncfs reports only errors since the open.
func (f *flusher) add(dir *handle) error {
	if _, known := f.byDevice.Load(dir.stat.Dev); known {
		return nil
	}
	opened, err := dir.reopen(forListing)
	if err != nil {
		return err
	}
	stamp, err := opened.xattr(virtual.LossStamp)
	if err != nil && !errors.Is(err, unix.ENODATA) && opened.isOnStrake() {
		opened.close()
		return err
	}
	if _, known := f.byDevice.LoadOrStore(dir.stat.Dev, fileSystem{opened, stamp}); known {
		opened.close()
	}
	return nil
}

// flush puts all changes on disk.
func (f *flusher) flush(r *report) {
	for _, fs := range f.byDevice.Range {
		if err := fs.(fileSystem).flush(); err != nil {
			r.failed(err)
			r.giveUp("the flush has failed, so files of the right size may lack data: run the command again with --verify")
		}
	}
}

func (f *flusher) close() {
	for _, fs := range f.byDevice.Range {
		fs.(fileSystem).dir.close()
	}
}

// fileSystem is a file system that a run writes to.
type fileSystem struct {
	dir *handle
	// lossStamp is virtual.LossStamp from before the first write, or empty if the mount has none.
	lossStamp string
}

// flush does what lfs sync does, since most kernels do not pass syncfs on to a FUSE mount.
func (fs fileSystem) flush() error {
	dir := fs.dir
	syncfsErr := call("flushing", dir.path, func() error { return unix.Syncfs(dir.fd) })
	// Also after a failed syncfs. The attribute reports each loss once, and would otherwise fail the next run.
	_, err := dir.readXattr("flushing", func(b []byte) (int, error) { return unix.Fgetxattr(dir.fd, virtual.Sync, b) })
	if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EOPNOTSUPP) {
		if dir.isOnStrake() {
			return dir.refusal("flushing", "this mount's client is too old for that: upgrade it")
		}
		return syncfsErr
	}
	err = errors.Join(syncfsErr, err)
	now, _ := dir.xattr(virtual.LossStamp)
	hasLostChanges := fs.lossStamp != "" && now != fs.lossStamp
	if errors.Is(err, unix.EIO) || (err == nil && hasLostChanges) {
		return dir.refusal("flushing", "the mount has lost changes, maybe of this copy: the client's log says why")
	}
	return err
}

// fsync flushes a file that is open forAttributes, if it is regular.
func (h *handle) fsync() error {
	if h.kind() != unix.S_IFREG {
		return nil
	}
	opened, err := h.reopen(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer opened.close()
	return call("flushing", h.path, func() error { return unix.Fsync(opened.fd) })
}
