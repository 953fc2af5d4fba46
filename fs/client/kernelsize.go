package client

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// This file says when the kernel's size of an open file can be trusted. It can while no other client may change the
// size, once the kernel is known to have had the right one: from then on every change passes through the kernel.
// Otherwise the size is shared, and package coherence guards it.

// SharedSize reports whether a file is open and the kernel's size of it cannot be trusted. pagedWriter says that the
// file has been open for writes through the kernel's page cache.
func (c *Client) SharedSize(f fid.FID) (shared, pagedWriter bool) {
	in := c.find(f.Ino())
	if in == nil {
		return false, false
	}
	defer c.put(in)
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.handles > 0 && in.file != nil && !in.trustedLocked(), in.paged
}

// SharedSize is Client.SharedSize of the handle's file.
func (h *Handle) SharedSize() bool {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	return !h.in.trustedLocked()
}

// Reachable reports whether the MDT and an OST of each stripe reply, so that the file's size can be learned without a
// long wait.
func (h *Handle) Reachable() bool {
	return h.in.mdt.Connected() && h.in.file.Reachable()
}

// TrustedSize is the file's size, if the kernel's can be trusted.
func (h *Handle) TrustedSize() (size uint64, trusted bool) {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	return h.in.file.Size(), h.in.trustedLocked()
}

func (in *inode) trustedLocked() bool { return in.sizeStateLocked() == sizeTrusted }

// Unheard is SharedSize for attributes: the size in a if that is shared, else 0.
//
// Deprecated: use SharedSize.
func (c *Client) Unheard(a *attr.Attr) (size uint64, paged bool) {
	if shared, paged := c.SharedSize(a.FID); shared {
		return a.Size, paged
	}
	return 0, false
}

// Heard notes that the kernel has this size of a file.
func (c *Client) Heard(f fid.FID, size uint64) {
	in := c.find(f.Ino())
	if in == nil {
		return
	}
	defer c.put(in)
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.file != nil && in.file.Size() == size {
		in.size.kernelAgrees(in.file.Losses())
	}
}

// Resized notes that this process is changing the kernel's size of a file, or has just done so.
func (c *Client) Resized(f fid.FID) {
	in := c.find(f.Ino())
	if in == nil {
		return
	}
	defer c.put(in)
	in.resized.Store(true)
}

// TakeResized reports whether Resized was called for the handle's file since the last call.
func (h *Handle) TakeResized() bool { return h.in.resized.Load() && h.in.resized.Swap(false) }

// hearAtOpen trusts the size of a file that no other handle has open: set says that the kernel sets the size at this
// open.
func (in *inode) hearAtOpen(set bool) {
	cached := set || in.c.meta.KernelHasSize(in.fid)
	in.mu.Lock()
	defer in.mu.Unlock()
	if cached && in.handles == 1 {
		in.size.kernelAgrees(in.file.Losses())
	}
}

// truncates marks the start and the end of a truncate. The kernel takes the new size only later, with the reply.
func (in *inode) truncates(begins bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.size.truncate(begins)
}

// Size tells the size of an open file, from the targets that hold its data if others may have changed it.
func (c *Client) Size(ctx context.Context, f fid.FID) (uint64, error) {
	in := c.find(f.Ino())
	if in == nil {
		return 0, status.Stale
	}
	defer c.put(in)
	in.mu.Lock()
	file := in.file
	known := in.knowsLocked()
	a := in.last
	in.mu.Unlock()
	switch {
	case file == nil:
		return 0, status.Stale
	case known:
		return file.Size(), nil
	}
	defer in.relearnSoon()
	s, err := file.Glimpse(ctx)
	if err != nil {
		return 0, fmt.Errorf("client: size of %v: %w", f, err)
	}
	sized(&a, &s)
	return a.Size, nil
}

// Sole reports whether the mount has the file open through no other handle.
func (h *Handle) Sole() bool {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	return h.in.handles == 1
}

// ShowGrowthOfReads calls show, which gives the kernel the file's size and reports whether it has, unless all bytes
// that were read so far are older than the size that it has shown last.
func (h *Handle) ShowGrowthOfReads(show func() bool) {
	file := h.in.file
	if !file.ReadsHaveNews() {
		h.in.relearnSoon()
		return
	}
	mark := file.MarkSize()
	if show() {
		file.SizeShown(mark)
	}
}
