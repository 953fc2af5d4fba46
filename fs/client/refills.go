package client

import (
	"sync"

	"github.com/strakefs/strake/fs/extent"
)

// Refills tells whether a READ may have undone a write. The kernel puts a write into its pages before it sends the WRITE, and does not keep them locked.
// Until that is served they can be dropped, and filled again with the bytes of before. One file has one such write at a time. Safe for concurrent use.
type Refills struct {
	mu sync.Mutex
	// read covers all pages that were filled since the last write. guarded by mu
	read extent.Extent
	// ended is how many drops had ended when that was answered. guarded by mu
	ended uint32
	// untold says that a handle past the pages has been open, for which the kernel drops them by itself: all of them at an mmap. guarded by mu
	untold bool
}

// Refills is that of the handle's file.
func (h *Handle) Refills() *Refills { return &h.in.refills }

// Read notes pages before their bytes are fetched.
func (r *Refills) Read(e extent.Extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.read.Empty() {
		e = extent.Extent{Start: min(e.Start, r.read.Start), End: max(e.End, r.read.End)}
	}
	r.read = e
}

// Served is for a write through the pages whose bytes READs find from now on, when so many drops of the file's pages have begun. It tells which of its
// bytes the kernel has to read again; mostly none.
func (r *Refills) Served(written extent.Extent, begun uint32) (suspect extent.Extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if (r.untold || begun != r.ended) && r.read.Overlaps(written) {
		suspect = r.read.Intersect(written)
	}
	r.read = extent.Extent{}
	return suspect
}

// Answered follows Served, when so many drops have ended.
func (r *Refills) Answered(ended uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = ended
}

func (r *Refills) expectUntold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.untold = true
}
