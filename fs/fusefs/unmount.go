package fusefs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/internal/client/fusermount"
)

// This file removes a mount from the tree. After umount -l another file system can take the mount point at any moment,
// so the mount is removed through a descriptor, and not by its path.

// abortWait bounds the wait for the requests under way after the connection to the kernel was ended: they notice within
// watchEvery.
const abortWait = 3 * time.Second

// busyPeriod is how often a stop looks whether a mount is still in use.
const busyPeriod = 50 * time.Millisecond

// Unmount unmounts. While the mount is in use it waits until ctx ends, then takes the mount away from under its users.
// Then it waits for the requests under way. An error says that the mount is still there, or that requests do not end.
func (m *Mount) Unmount(ctx context.Context) error {
	tick := time.NewTicker(busyPeriod)
	defer tick.Stop()
	for m.inPlace() && m.busy() {
		if ctx.Err() != nil {
			m.fs.log.Warn("mount is busy, taken away from under its users", "dir", m.dir)
			return m.Abort()
		}
		select {
		case <-m.served:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	if err := m.detach(0); err != nil {
		return fmt.Errorf("unmount %s: %w", m.dir, err)
	}
	return m.awaitEnd(ctx)
}

// Abort ends the connection to the kernel, so that every request in the mount fails, and detaches the mount.
func (m *Mount) Abort() error {
	_ = m.detach(unix.MNT_FORCE)
	if !m.kernel.Gone() { // The mount was detached already, or an ordinary user may not force it.
		_ = m.kernel.Abort()
	}
	return m.awaitRequests()
}

// inPlace reports whether this mount is served, and is what the mount point shows.
func (m *Mount) inPlace() bool {
	root, ok := m.openRoot()
	if ok {
		_ = unix.Close(root)
	}
	return ok
}

// openRoot returns an O_PATH descriptor of the mount's root, if the mount is in place. It sends no request.
func (m *Mount) openRoot() (fd int, ok bool) {
	if !m.kernel.Attached() {
		return -1, false
	}
	fd, err := unix.Open(m.kernel.Dir, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, false
	}
	var st unix.Statx_t
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st)
	device := fmt.Sprintf("%d:%d", st.Dev_major, st.Dev_minor)
	// The connection is examined last: once it has ended, a successor can have the same device number.
	if err != nil || device != m.kernel.Device || m.kernel.Gone() {
		_ = unix.Close(fd)
		return -1, false
	}
	return fd, true
}

// busy reports whether the mount is in use. An ordinary user may not ask the kernel, and goes by the open files alone.
func (m *Mount) busy() bool {
	if m.fs.hasOpenFiles() {
		return true
	}
	// MNT_EXPIRE fails with EBUSY as an unmount would, but only marks an idle mount, which may be a successor.
	// A second MNT_EXPIRE would remove a marked mount. The openRoot before each call clears the mark.
	err := unix.Unmount(m.kernel.Dir, unix.MNT_EXPIRE|unix.UMOUNT_NOFOLLOW)
	return errors.Is(err, unix.EBUSY)
}

// detach unmounts lazily, with further flags of umount(2). It does nothing if the mount is not in place.
func (m *Mount) detach(flags int) error {
	root, ok := m.openRoot()
	if !ok {
		return nil
	}
	defer unix.Close(root)
	err := unix.Unmount(fmt.Sprint("/proc/self/fd/", root), unix.MNT_DETACH|flags)
	switch {
	case errors.Is(err, os.ErrPermission): // fusermount3 takes only a path, but spares all except the user's FUSE mounts.
		return fusermount.Detach(m.kernel.Dir)
	case errors.Is(err, unix.EINVAL): // It was detached meanwhile.
		return nil
	}
	return err
}

// awaitEnd waits for the end of a mount that has no place any more. A detached mount lives on while it is in use: when
// ctx ends it is taken away from its users.
func (m *Mount) awaitEnd(ctx context.Context) error {
	select {
	case <-m.served:
		return nil
	case <-ctx.Done():
	}
	if m.kernel.Gone() {
		return m.awaitRequests()
	}
	if err := m.kernel.Abort(); err != nil {
		return fmt.Errorf("unmount %s: it was detached and is in use: %w", m.dir, err)
	}
	return m.awaitRequests()
}

// awaitRequests waits for the requests under way, after the connection has ended.
func (m *Mount) awaitRequests() error {
	limit := time.NewTimer(abortWait)
	defer limit.Stop()
	select {
	case <-m.served:
		return nil
	case <-limit.C:
		return fmt.Errorf("unmount %s: requests under way do not end", m.dir)
	}
}
