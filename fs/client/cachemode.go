package client

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/kernelcache"
)

// This file decides, at the open, whether a handle's calls go through the kernel's page cache.

// Growing reports whether others may be writing a file that was opened to be read.
func (h *Handle) Growing() bool { return !h.write && !h.Alone() }

// Join is for a handle that was just opened to read and write a file that others may write, and whose calls go past the
// kernel's pages. While it is open these are filled under write locks: the kernel tells of no store, and writes whole pages
// back, so that two clients with one page would undo each other's stores. Only the first of a file's writers has pages under
// read locks, which no write lock goes with.
func (h *Handle) Join() {
	h.joined = true
	h.joins(1)
}

// joins adds to the count of joined handles, and returns it. Those of before an eviction do not count: the MDT grants no write lock for them.
func (h *Handle) joins(n int) int {
	in := h.in
	in.mu.Lock()
	defer in.mu.Unlock()
	if h.epoch > in.joinedIn {
		in.joined, in.joinedIn = 0, h.epoch
	}
	if h.epoch == in.joinedIn {
		in.joined += n
	}
	return in.joined
}

// Paged reports whether writes go through the kernel's pages.
func (h *Handle) Paged() bool { return h.forced || !h.append && !h.direct && !h.joined && !h.bypasses }

// ForcePages makes a handle that was just opened go through the page cache whatever its flags: before Linux 6.6 no other handle can be mapped shared.
// Where it has joined other writers, the pages that were filled under read locks are dropped; that waits until ctx ends.
func (h *Handle) ForcePages(ctx context.Context) {
	h.forced = true
	h.in.refills.ExpectSilentDrops() // The kernel drops pages by itself around a write with O_DIRECT.
	if h.joined {
		h.in.file.DropPages(ctx)
	}
}

// AvoidPages makes a handle that was just opened go past the page cache.
func (h *Handle) AvoidPages() { h.bypasses = true }

// WriteFailed notes that bytes of a mapping were not taken. The file's next fsync or close fails with err.
func (h *Handle) WriteFailed(err error) { h.in.file.WriteFailed(err) }

// Mappable reports whether a file is open, and has been with O_RDWR: only then can the kernel have dirty pages of it.
func (c *Client) Mappable(f fid.FID) bool {
	in := c.find(f.Ino())
	if in == nil {
		return false
	}
	defer c.put(in)
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.mappable && in.handles > 0
}

// IsOpen reports whether this mount has a handle of a file.
func (c *Client) IsOpen(f fid.FID) bool {
	in := c.find(f.Ino())
	if in == nil {
		return false
	}
	defer c.put(in)
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.handles > 0
}

// Refills detects that a READ may have undone a write.
type Refills struct{ kernelcache.Refills }

// Refills is that of the handle's file.
func (h *Handle) Refills() *Refills { return &h.in.refills }

// LastPage remembers the highest page that the kernel has read of a file that other clients may write.
type LastPage struct{ kernelcache.LastPage }

// LastPage is that of the handle's file.
func (h *Handle) LastPage() *LastPage { return &h.in.lastPage }
