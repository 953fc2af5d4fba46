package fusefs

import (
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/internal/procfs"
	"golang.org/x/sys/unix"
)

// This file finds out whether a WRITE appends. The request has the flags of the open file, and not RWF_APPEND or RWF_NOAPPEND of pwritev2(2), which
// overrule them for one call. The kernel gives an append its own size as the offset, so only a WRITE with a surprising offset needs a closer look.

// flaggedWrites has, by slotOf the node, the offset at which a call with one of these flags would go on.
type flaggedWrites [1 << 6]atomic.Uint64

// appendsFor reports whether a WRITE that is not of mapped pages appends.
func (f *FS) appendsFor(ctx *requestContext, h *client.Handle, in *fuse.WriteIn) bool {
	flagged := in.Flags&unix.O_APPEND != 0
	if size, trusted := h.TrustedSize(); trusted && (!flagged || in.Offset == size) {
		return flagged // The kernel's offset is right. An append stays one, since another client may begin to append just now.
	}
	// The caller of a write with O_DIRECT need not be waiting for it.
	if in.Flags&unix.O_DIRECT != 0 || !f.sees(&in.InHeader) || !f.features.has(featureCallerSyscall) {
		return flagged
	}
	next := &f.flaggedWrites[slotOf(in.NodeId)%len(f.flaggedWrites)]
	if f.features.has(featureFileHandles) && (in.Offset == 0 || next.Load() != in.Offset) {
		if end, err := f.kernelSize(in.NodeId); err == nil && flagged == (in.Offset == end) {
			return flagged
		}
	}
	var call procfs.SystemCall
	_ = pollUntil(ctx, func() bool {
		call, _ = f.proc.CallOf(in.Pid)
		return !call.Running
	})
	if call.Number != unix.SYS_PWRITEV2 || call.LastArgument&(unix.RWF_APPEND|unix.RWF_NOAPPEND) == 0 {
		return flagged
	}
	next.Store(in.Offset + uint64(in.Size))
	return call.LastArgument&unix.RWF_APPEND != 0
}
