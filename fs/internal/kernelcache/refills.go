package kernelcache

import (
	"sync"

	"github.com/strakefs/strake/fs/extent"
)

// Refills detects that a READ may have undone a write. The kernel copies a write into its pages before it sends the WRITE, and does not keep them
// locked. Until the WRITE is served those pages can be dropped, and refilled with the older bytes. A file has one such write at a time. Safe for
// concurrent use.
type Refills struct {
	mu sync.Mutex
	// read covers all pages that were filled since the last write. guarded by mu
	read extent.Extent
	// ended is how many drops had ended at the reply to that write. guarded by mu
	ended uint32
	// silent says that the kernel may drop the file's pages by itself. guarded by mu
	silent bool
}

// Read records pages before their bytes are fetched.
func (r *Refills) Read(e extent.Extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.read.Empty() {
		e = extent.Extent{Start: min(e.Start, r.read.Start), End: max(e.End, r.read.End)}
	}
	r.read = e
}

// Served is called once READs find the bytes of a write through the page cache. begun counts the drops of the file's pages that have begun. Served
// returns the bytes that the kernel has to read again, mostly none.
func (r *Refills) Served(written extent.Extent, begun uint32) (suspect extent.Extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if (r.silent || begun != r.ended) && r.read.Overlaps(written) {
		suspect = r.read.Intersect(written)
	}
	r.read = extent.Extent{}
	return suspect
}

// Answered follows Served, before the reply. ended counts the drops that have ended.
func (r *Refills) Answered(ended uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = ended
}

// ExpectSilentDrops records that a handle past the page cache is open. The kernel then drops pages without a notification: all of them at an mmap.
func (r *Refills) ExpectSilentDrops() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.silent = true
}
