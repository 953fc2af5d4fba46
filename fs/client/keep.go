package client

import (
	"context"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
)

// This file decides whether the kernel keeps a file's pages at an open.
//
// Extent locks cover pages only while the layout stays: an exchange of layouts gives the objects to another file, and pages of a component without
// objects lie under none at all. An open file drops its pages when its LAYOUT lock goes. Nobody does that for a closed one, so its next open does.
//
// Invariant: pages are used only if LAYOUT has been held since they were read, and those without objects only while the file has been open since.

// UsePages is for a handle that was just opened with these flags of open(2), and whose calls go through the kernel's pages. False says that the kernel
// has to drop those that it has. It may wait for pages that other handles use, until ctx ends.
func (h *Handle) UsePages(ctx context.Context, flags uint32) (keep bool) {
	in := h.in
	h.caches = true
	if flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		h.readsPages = true
		in.pagedReaders.Add(1)
	}
	if h.write {
		in.mu.Lock()
		in.paged = true
		in.mu.Unlock()
	}
	if flags&syscall.O_TRUNC != 0 { // The kernel drops them all, and writes none back meanwhile.
		return true
	}
	if !in.followed.Load() && !h.c.meta.HasPages(in.fid) {
		if h.Sole() {
			return false
		}
		in.file.DropPages(ctx) // The kernel would drop them under the writes of the others.
	}
	if ctx.Err() != nil {
		in.refills.ExpectSilentDrops() // The open is answered all the same, and the kernel drops them under the writes of the others.
		return false
	}
	in.followed.Store(true)
	h.c.meta.NoteReopen(in.fid)
	return true
}

// pagesUsed implements osc.PagesUsed. The kernel reports no hit, so each open that has kept the pages counts as one, until its close.
func (c *Client) pagesUsed(f fid.FID, age time.Duration) bool {
	return c.IsOpen(f) || c.meta.ReopenedWithin(f, age)
}

// ReadsPages reports whether a file is open for reads through the kernel's pages, and if so, whether no other client can change its size.
func (c *Client) ReadsPages(f fid.FID) (reads, alone bool) {
	in := c.find(f.Ino())
	if in == nil {
		return false, false
	}
	defer c.put(in)
	if !in.readsPages() {
		return false, false
	}
	return true, in.knows()
}

// WaitingPages lists the pages of a file that READs keep locked while they wait, and have yet to fill.
func (c *Client) WaitingPages(f fid.FID) []extent.Extent { return c.data.WaitingPages(f) }

// HasPagedReaders reports whether the handle's file is open for reads through the kernel's pages.
func (h *Handle) HasPagedReaders() bool { return h.in.readsPages() }

// readsPages reports whether a handle can read the kernel's pages. Through splice(2) even one that bypasses them can,
// with no request if another handle has filled them.
func (in *inode) readsPages() bool {
	mayHavePages := in.filled.Load() || in.followed.Load()
	return in.pagedReaders.Load() > 0 || mayHavePages && in.readers.Load() > 0
}

// countReader is called with 1 at the start of a handle, and with -1 at its release.
func (h *Handle) countReader(n int32) {
	if h.access != syscall.O_WRONLY {
		h.in.readers.Add(n)
	}
}

// SparePages is UsePages for a handle whose calls go past the pages. Those that other handles use stay. So do those of earlier handles
// if this one has joined other writers, since it may never write. It cannot store into them: the kernel drops a file's pages when a handle
// with FOPEN_DIRECT_IO is mapped (fuse_file_mmap).
func (h *Handle) SparePages() (keep bool) {
	h.in.refills.ExpectSilentDrops()
	keep = h.in.followed.Load() || h.joined && h.c.meta.HasPages(h.in.fid)
	if keep {
		h.in.filled.Store(true)
	}
	return keep
}

// usesPages notes a read or write: the kernel is through with the open.
func (h *Handle) usesPages() {
	if h.caches {
		h.in.followed.Store(true)
	}
}

// renewEvery bounds how often an open file's LAYOUT lock is renewed: more files may be open than the LRU has room for.
const renewEvery = 2 * time.Second

// renewLayout takes a new LAYOUT lock for an open file whose old one goes unused, and is still held; it reports whether there is one. A file that is served
// from the kernel's pages matches no lock, and would lose them all to each walk of a large tree.
func (in *inode) renewLayout(ctx context.Context) bool {
	c, now := in.c, time.Now()
	in.mu.Lock()
	due := in.followed.Load() && now.Sub(in.renewed) > renewEvery
	in.renewed = now
	in.mu.Unlock()
	if !due {
		return false
	}
	e := c.entry()
	defer c.putEntry(e)
	e.Want = ldlm.Layout
	if in.mdt.MDC.Getattr(ctx, new(mdc.Caller), in.fid, e) != nil || e.Bits&ldlm.Layout == 0 {
		return false
	}
	c.meta.HoldLayout(in.fid) // The reply's layout is not cached: this mount may have changed it since.
	return true
}

// leavePages notes at a close whether the next open may keep the pages.
func (h *Handle) leavePages() {
	file := h.in.data()
	h.c.meta.LeavePages(h.in.fid, h.caches, file != nil && !file.HasLoosePages())
}

// deferPageDrop spares the revocation of a closed file's DOM lock the call into the kernel: the next open drops the pages instead. A file with
// objects keeps its other pages, so it is left alone.
func (c *Client) deferPageDrop(f fid.FID) {
	s := c.inodes.shard(f.Ino())
	s.mu.Lock() // No open begins meanwhile.
	defer s.mu.Unlock()
	if s.m[f.Ino()] != nil || c.heads.InUse(f) {
		return
	}
	objectless := ""
	if d := c.usual.Load(); d != nil {
		objectless = d.encoded
	}
	if c.meta.DropPagesAtOpen(f, objectless) {
		c.heads.Gone(f)
	}
}
