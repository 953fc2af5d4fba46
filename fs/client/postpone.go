package client

import (
	"context"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/osc"
)

// TargetAway reports whether the MDT or an OST is not connected or does not reply. It does not wait.
func (c *Client) TargetAway() bool {
	if slices.ContainsFunc(c.mdts.All(), func(m *lmv.MDT) bool { return !m.Connected() }) {
		return true
	}
	return slices.ContainsFunc(c.data.All(), func(o *osc.OSC) bool { return o.Health() != osc.Healthy })
}

// writeMapped writes pages of a shared mapping. A task that exits, unmaps or closes waits in the kernel for this reply,
// and no signal ends that wait. So the caller ends ctx when a target is away, and the write then goes on in the
// background with a copy of the pages.
func (h *Handle) writeMapped(ctx context.Context, w *Write) (n int, err error) {
	e := extent.Extent{Start: w.Offset, End: w.Offset}
	for _, b := range w.Data {
		e.End += uint64(len(b))
	}
	file := h.in.file
	if err = file.AwaitPostponed(ctx, e); err == nil {
		n, err = h.writeNow(ctx, w)
	}
	if err == nil || ctx.Err() == nil {
		return n, err
	}
	// All of it is written again. The kernel has had no reply, so no newer bytes of these pages have come meanwhile.
	if h.postpone(w, e) {
		return int(e.Len()), nil
	}
	if err := file.AwaitPostponed(h.c.ctx, e); err != nil {
		return 0, err
	}
	return h.writeNow(h.c.ctx, w)
}

// postpone starts a mapped write in the background, unless the mount has too many. Its failure is a delayed error of
// the file.
func (h *Handle) postpone(w *Write, e extent.Extent) bool {
	copied := *w
	copied.Data = [][]byte{slices.Concat(w.Data...)}
	// The kernel may release the handle before the write ends, so the write counts as a handle itself.
	in := h.c.get(h.in.fid)
	in.mu.Lock()
	in.handles++
	in.mu.Unlock()
	started := in.file.Postpone(e, func() {
		defer h.c.release(in, 0)
		if _, err := h.writeNow(h.c.ctx, &copied); err != nil {
			h.WriteFailed(err)
		}
	})
	if !started {
		h.c.release(in, 0)
		return false
	}
	in.mappedWrites.Add(1) // Every close waits for it.
	return true
}

// awaitPostponed waits for the postponed writes of all files.
func (c *Client) awaitPostponed(ctx context.Context) error {
	for _, file := range c.inodes.files() {
		if err := file.AwaitPostponed(ctx, extent.Extent{End: extent.EOF}); err != nil {
			return err
		}
	}
	return nil
}
