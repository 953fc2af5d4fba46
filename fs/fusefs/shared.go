package fusefs

import (
	"math"
	"slices"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/extent"
)

// This file keeps the kernel's pages right while this mount reads and writes a file that other clients write too.
//
// Before a write behind the end that it knows, a recent kernel clears what its pages have between that end and the write. But a READ may have put there what others
// have written since. So these pages are dropped before the WRITE is answered: from the last one that was read, or from the size that attributes have
// just raised. grow.go keeps readers from seeing the zeros until then.
//
// So are those that a READ may have filled with the bytes of before, on a lone mount too: see client.Refills.

// overtake notes a READ into pages, at its start and at its end, with the WRITEs under way there. These have none of its pages locked.
func (t *writeTable) overtake(in *fuse.ReadIn) {
	off, end := int64(in.Offset), int64(in.Offset)+int64(in.Size)
	s := &t.shards[in.NodeId%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.m[in.NodeId] {
		if w.page >= off && w.page < end {
			w.page = -1
		}
	}
}

// dropSpoiled drops both kinds of pages for a WRITE that is served and not answered yet.
func (f *FS) dropSpoiled(ctx *requestContext, h *client.Handle, node uint64, w *writing) {
	f.dropCleared(ctx, h, node, uint64(w.off))
	if !h.Paged() {
		return
	}
	drops := &f.kernel.drops[slotOf(node)]
	if e := h.Refills().Served(extent.Extent{Start: uint64(w.off), End: uint64(w.end)}, drops.begun.Load()); !e.Empty() {
		f.leaveTurn(ctx.cancel)
		locked := f.writes.pages(node)
		awaitDrop(f.dropAround(node, int64(e.Start), int64(e.End), locked), shortenWait)
		f.dropWriting(node, int64(e.Start), int64(e.End), locked)
	}
	h.Refills().Answered(drops.ended.Load())
}

// dropCleared drops the pages that the kernel may have cleared to extend a file up to end.
func (f *FS) dropCleared(ctx *requestContext, h *client.Handle, node, end uint64) {
	from, ever := h.LastPage().Take(end)
	if ever {
		from = min(from, f.kernel.told.grownFrom(node, ctx.since))
	}
	if from >= end {
		return
	}
	f.leaveTurn(ctx.cancel)
	locked := f.writes.pages(node)
	awaitDrop(f.dropAround(node, int64(from), int64(end), locked), shortenWait)
	if page := int64(end-1) / pageSize * pageSize; slices.Contains(locked, page) { // Only the kernel knows whether it is.
		awaitDrop(f.dropAround(node, page, page+pageSize, nil), time.Millisecond)
	}
}

// grownFrom is the least size that attributes have raised lately, math.MaxUint64 for none.
func (t *tellings) grownFrom(node uint64, began time.Time) uint64 {
	s := t.slot(node)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.grown.at < began.UnixNano()-int64(shortenWait) {
		return math.MaxUint64
	}
	return s.grown.size
}

// leaveTurn is for a request that is going to wait for others of this mount.
func (f *FS) leaveTurn(cancel <-chan struct{}) {
	if t := f.requests.turns; t != nil {
		t.leave(cancel)
	}
}
