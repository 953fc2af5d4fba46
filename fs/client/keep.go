package client

import (
	"context"
	"syscall"

	"github.com/strakefs/strake/fs/ldlm"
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
	if flags&syscall.O_TRUNC != 0 { // The kernel drops them all, and writes none back meanwhile.
		return true
	}
	if !in.followed.Load() && !h.c.nodes.hasPages(in.fid.Ino()) {
		in.mu.Lock()
		sole := in.handles == 1
		in.mu.Unlock()
		if sole {
			return false
		}
		in.file.DropPages(ctx) // The kernel would drop them under the writes of the others.
	} else if h.maps {
		in.file.DropLoosePages(ctx) // They must not be stored into.
	}
	if ctx.Err() != nil {
		return false
	}
	in.followed.Store(true)
	return true
}

// usesLayout notes a read or write. The kernel is through with the open by then, and the lock stays young that the pages would go with.
func (h *Handle) usesLayout() {
	if !h.caches {
		return
	}
	h.in.followed.Store(true)
	if lock, ok := h.c.match(h.in.fid, ldlm.Layout); ok {
		h.c.locks.Unpin(lock)
	}
}

// leavePages notes at a close whether the next open may keep the pages.
func (h *Handle) leavePages() {
	n := h.c.nodes.find(h.in.fid.Ino())
	if n == nil {
		return
	}
	h.in.mu.Lock()
	file := h.in.file
	h.in.mu.Unlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pages = (n.pages || h.caches) && n.held&ldlm.Layout != 0 && file != nil && !file.HasLoosePages()
}

// hasPages is node.pages of an inode.
func (t *nodes) hasPages(ino uint64) bool {
	n := t.find(ino)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pages
}
