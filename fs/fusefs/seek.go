package fusefs

import (
	"context"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

const (
	seekData = 3
	seekHole = 4
)

// Lseek finds data or a hole.
func (f *FS) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	if in.Whence != seekData && in.Whence != seekHole {
		return fuse.EINVAL
	}
	ctx := f.begin(cancel, in.Pid, opSeek)
	defer f.requests.free(ctx)
	h, code := f.handle(ctx, &in.InHeader, in.Fh)
	if code != fuse.OK {
		return code
	}
	off, err := f.seek(ctx, h, in.Offset, in.Whence == seekHole)
	if err != nil {
		return f.code("lseek", in.NodeId, err)
	}
	f.cache.Pages.ShowGrowth(ctx, cachedFile{h}, in.NodeId, coherence.HoldsInode)
	out.Offset = off
	return fuse.OK
}

// seek is Handle.Seek that counts stores into this mount's mappings as data. The kernel sends an LSEEK without writing
// mapped pages back. So the pages of a hole are dropped, which writes them back, before the result relies on that hole.
func (f *FS) seek(ctx context.Context, h *client.Handle, off uint64, wantsHole bool) (uint64, error) {
	if !f.c.Mappable(h.FID()) {
		return h.Seek(ctx, off, wantsHole)
	}
	var dropped extent.Extent
	for {
		at, err := h.Seek(ctx, off, wantsHole)
		var hole extent.Extent
		switch {
		case !wantsHole:
			hole = holeBefore(off, at, err)
		case err == nil:
			next, nextErr := h.Seek(ctx, at, false)
			hole = holeBefore(at, next, nextErr)
		}
		isSettled := hole.Start >= dropped.Start && hole.End <= dropped.End
		if hole.Empty() || isSettled {
			return at, err
		}
		handover.WillWait(ctx)
		f.cache.Pages.Drop(h.FID(), hole.Start, pick(hole.End == extent.EOF, 0, hole.Len()))
		dropped = hole
	}
}

// holeBefore returns what a SEEK_DATA from start has skipped, given its result.
func holeBefore(start, data uint64, err error) extent.Extent {
	switch {
	case err == nil:
		return extent.Extent{Start: start, End: data}
	case status.Of(err) == status.NoDevice:
		return extent.Extent{Start: start, End: extent.EOF}
	}
	return extent.Extent{}
}
