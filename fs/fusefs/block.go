package fusefs

import (
	"context"
	"errors"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/internal/mountpoint"
)

// Stop is Unmount, but leaves the mount point blocked where guard says so. Open files have until ctx ends to be closed.
func (m *Mount) Stop(ctx context.Context, guard mountpoint.Guard) error {
	if guard == mountpoint.GuardNever || mountpoint.Automounted(m.kernel.Dir) {
		return m.Unmount(ctx)
	}
	tick := time.NewTicker(busyPeriod)
	defer tick.Stop()
	for {
		if !m.inPlace() { // Somebody has unmounted, and wants an ordinary directory.
			return m.awaitEnd(ctx)
		}
		if guard == mountpoint.GuardIfBusy && !m.busy() {
			return m.Unmount(ctx)
		}
		idle := guard == mountpoint.GuardAlways && !m.fs.hasOpenFiles()
		if idle || ctx.Err() != nil {
			return m.block(ctx)
		}
		select {
		case <-m.served:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func (f *FS) hasOpenFiles() bool { return f.files.Size()+f.dirs.Size() > 0 }

// block ends the connection and leaves the mount where it is, so that the local directory is not exposed for a moment.
func (m *Mount) block(ctx context.Context) error {
	if m.fs.hasOpenFiles() {
		m.fs.log.Warn("mount is busy, taken away from under its users", "dir", m.dir)
	}
	// With cached attributes, stat(2) and mountpoint(1) would go on reporting a working mount.
	m.fs.cache.Attrs.Invalidate(fuse.FUSE_ROOT_ID)
	err := m.kernel.Abort()
	if err == nil {
		err = m.awaitRequests()
	} else { // Without fusectl, only an unmount ends the connection.
		err = errors.Join(m.Unmount(ctx), mountpoint.Block(m.kernel.Dir))
	}
	if err == nil {
		m.fs.log.Info("the mount point refuses writes until the next start, or umount", "dir", m.dir)
	}
	return err
}
