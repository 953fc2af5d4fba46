package client

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/kernelcache"
	"github.com/strakefs/strake/fs/wire"
)

// This file decides, at the open, whether a handle's calls go through the kernel's page cache.

// Growing reports whether others may be writing a file that was opened to be read.
//
// Deprecated: OtherWriters tells idle writers from active ones.
func (h *Handle) Growing() bool { return !h.write && !h.Alone() }

// OtherWriters is the most that another client could do to the file when it was opened.
func (h *Handle) OtherWriters() kernelcache.Writer {
	switch h.others {
	case wire.WritersNone:
		return kernelcache.NoWriter
	case wire.WritersIdle:
		return kernelcache.IdleWriter
	}
	return kernelcache.ActiveWriter
}

// meetWriters takes what the reply to an open has stated of the other writers, and returns it. For an MDT that states
// nothing the lock on the size tells. writes says that the open is for writing.
func (in *inode) meetWriters(stated wire.Writers, writes bool) wire.Writers {
	in.mu.Lock()
	defer in.mu.Unlock()
	known := in.knowsLocked()
	if stated == wire.WritersUnknown {
		stated = wire.WritersActive
		if known {
			stated = wire.WritersNone
		}
	}
	if writes {
		in.writer.sole = known && stated == wire.WritersNone
	}
	if stated == wire.WritersActive {
		in.size.claimRelearn(time.Now()) // The open has just asked.
	}
	return stated
}

// SoleWriter reports whether no other client can have stored into a mapping of the file since this mount has opened it
// for writing.
func (h *Handle) SoleWriter() bool {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	return h.in.writer.sole && h.in.knowsLocked()
}

// SetBypassReason tells why a handle that was just opened goes past the kernel's pages, for `lfs why`.
func (h *Handle) SetBypassReason(reason kernelcache.BypassReason) {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	h.reason = reason
	if reason != kernelcache.NotBypassed {
		h.in.uncached[reason]++
	}
}

// InheritBypass is SetBypassReason for a handle that an earlier process has opened.
func (h *Handle) InheritBypass() {
	switch {
	case h.direct:
		h.SetBypassReason(kernelcache.BypassDirect)
	case h.append:
		h.SetBypassReason(kernelcache.BypassAppend)
	default:
		h.SetBypassReason(kernelcache.BypassInherited)
	}
}

// leaveCaching undoes Join and SetBypassReason.
func (h *Handle) leaveCaching() {
	if !h.joined && h.reason == kernelcache.NotBypassed {
		return
	}
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	if h.joined {
		h.in.joins.remove(h.epoch)
	}
	if h.reason != kernelcache.NotBypassed {
		h.in.uncached[h.reason]--
	}
}

// Join is for a handle that was just opened to read and write a file that others may write, and whose calls go past the
// kernel's pages. While it is open these are filled under write locks: the kernel tells of no store, and writes whole
// pages back, so that two clients with one page would undo each other's stores. Only the first of a file's writers maps
// pages under read locks, which no write lock goes with.
func (h *Handle) Join() {
	h.joined = true
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	h.in.joins.add(h.epoch)
}

// Bypasses reports whether Bypass or AvoidPages has made the handle go past the page cache.
func (h *Handle) Bypasses() bool { return h.bypasses }

// Paged reports whether writes go through the kernel's pages.
func (h *Handle) Paged() bool {
	avoidsPages := h.append || h.direct || h.joined || h.bypasses
	return h.forced || !avoidsPages
}

// ForcePages makes a handle that was just opened go through the page cache whatever its flags: before Linux 6.6 no
// other handle can be mapped shared. Where it has joined other writers, the pages that were filled under read locks are
// dropped; that waits until ctx ends.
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
