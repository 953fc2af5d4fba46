package fusefs

import (
	"context"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

// This file saves a request for each exclusive create in a directory that other clients change too. The kernel looks the name up
// first. That LOOKUP gets ENOENT at once, and the CREATE finds the name if it exists.
//
// Without O_EXCL the reply has to be true: where the kernel refuses the create by itself, it would still open a file that exists.

// exclusiveCreators remembers the directory of each thread's last exclusive create. Reading a thread's stack takes too long to do for
// every lookup. Threads that share a slot only send the request.
type exclusiveCreators [64]atomic.Uint64

func (c *exclusiveCreators) slot(h *fuse.InHeader) (slot *atomic.Uint64, value uint64) {
	return &c[h.Pid%uint32(len(c))], h.NodeId ^ uint64(h.Pid)<<40
}

// note follows a create that has succeeded.
func (c *exclusiveCreators) note(h *fuse.InHeader) {
	slot, value := c.slot(h)
	slot.Store(value)
}

// has reports whether a request has the thread and the directory of a noted create.
func (c *exclusiveCreators) has(h *fuse.InHeader) bool {
	slot, value := c.slot(h)
	return slot.Load() == value
}

// forget makes the thread's next lookup ask, unless a create succeeds before.
func (c *exclusiveCreators) forget(h *fuse.InHeader) {
	slot, value := c.slot(h)
	slot.CompareAndSwap(value, 0)
}

// leavesToCreate reports whether a LOOKUP gets ENOENT without a request.
func (f *FS) leavesToCreate(h *fuse.InHeader, name string) bool {
	likely := f.creators.has(h) && f.c.Contended(f.node(h.NodeId)) && name != fid.SnapshotsName
	if !likely || !f.callers.proc.CreatesExclusively(h.Pid) {
		return false
	}
	f.creators.forget(h)
	return true
}

// exclusiveResult takes the result of an exclusive create. For a name that exists, EEXIST comes before the errors that the MDT
// checks first, such as ENOSPC.
func (f *FS) exclusiveResult(ctx context.Context, who *mdc.Caller, h *fuse.InHeader, name string, err error) error {
	switch status.Of(err) {
	case status.OK:
		f.creators.note(h)
	case status.NoSpace, status.Quota, status.Access, status.Perm, status.ReadOnly:
		if f.c.Lookup(ctx, who, f.node(h.NodeId), name, new(attr.Attr)) == nil {
			return status.Exist
		}
	}
	return err
}
