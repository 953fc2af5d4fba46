package fusefs

import "github.com/hanwen/go-fuse/v2/fuse"

// go-fuse knows neither the flag nor the request (include/uapi/linux/fuse.h, protocol 7.47).
const (
	// initHasSyncfs is FUSE_HAS_SYNCFS of INIT. The kernel offers it only to a server that has CAP_SYS_ADMIN in the initial user namespace.
	initHasSyncfs = 1 << 43
	// kernelSyncfs is the opcode that sync(2) and syncfs(2) send then, after the kernel has written its dirty pages back.
	kernelSyncfs = 50
)

// syncer is a file system that serves SYNCFS.
type syncer interface {
	SyncFS(cancel <-chan struct{}, h *fuse.InHeader) fuse.Status
}

// syncfs serves the SYNCFS request in b.
func (s *server) syncfs(b *buffers) fuse.Status {
	if fs, ok := s.fs.(syncer); ok {
		return fs.SyncFS(b.cancel, b.header())
	}
	return fuse.ENOSYS
}

// SyncFS makes all that the mount has written durable on every target. It waits for targets that are away until its caller is killed.
func (f *FS) SyncFS(cancel <-chan struct{}, h *fuse.InHeader) fuse.Status {
	ctx := f.begin(cancel, h.Pid, opFsync)
	defer f.requests.free(ctx)
	return f.code("syncfs", h.NodeId, f.c.SyncFS(ctx))
}
