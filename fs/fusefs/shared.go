package fusefs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/extent"
)

// This file keeps the kernel's pages right while this mount reads and writes a file that other clients write too.
//
// Before a write behind the end that it knows, a recent kernel clears what its pages have between that end and the write. But a READ may have put there what others
// have written since. So these pages are dropped before the WRITE is answered: from the last one that was read.
// size.go keeps readers from seeing the zeros until then.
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
func (f *FS) dropSpoiled(ctx *requestContext, h *client.Handle, node uint64, w *writing, paged bool) {
	from, _ := h.LastPage().Take(uint64(w.off))
	f.dropForWrite(ctx, node, extent.Extent{Start: from, End: uint64(w.off)})
	if !paged {
		return
	}
	drops := &f.kernel.drops[slotOf(node)]
	f.dropForWrite(ctx, node, h.Refills().Served(extent.Extent{Start: uint64(w.off), End: uint64(w.end)}, drops.begun.Load()))
	h.Refills().Answered(drops.ended.Load())
}

// leaveTurn is for a request that is going to wait for others of this mount.
func (f *FS) leaveTurn(cancel <-chan struct{}) {
	if t := f.requests.turns; t != nil {
		t.leave(cancel)
	}
}
