package fusefs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/mdc"
)

// This file adds to a request the owners that the kernel has checked it with. coherence.Inodes says why.

// dirName is a name in the directory with the node number parent.
type dirName struct {
	parent uint64
	name   string
}

// nameOwner adds to the caller of a request that changes an inode the owner that the kernel has checked it with, if that is known.
func (f *FS) nameOwner(who *mdc.Caller, h *fuse.InHeader) {
	owner, known := f.cache.Inodes.CheckedOwner(h.NodeId, h.Pid)
	if !known || !who.Checked() {
		return
	}
	if owner.MayBeIgnored {
		// Where the kernel cannot be asked, it is taken to have what it was told.
		cached, ok := f.cache.Attrs.Owner(h.NodeId)
		known = !ok || cached == owner.Ownership
	}
	if known {
		who.Victims[0] = f.node(h.NodeId).Ino()
		who.Owners[0] = owner.Ownership
	}
}

// nameVictims adds to the caller of an unlink or a rename the inodes that the kernel has found under its one or two names, and their owners. A name that no
// lock covers was looked up for this very call.
func (f *FS) nameVictims(who *mdc.Caller, names ...dirName) {
	for i, at := range names {
		node := f.cache.Inodes.LastNamed(at.parent, at.name)
		if child, ok := f.c.CachedName(f.node(at.parent), at.name); ok {
			node = f.number(child)
		}
		if owner, known := f.cache.Inodes.CheckedOwner(node, who.PID); known {
			who.Victims[i] = f.node(node).Ino()
			who.Owners[i] = owner.Ownership
		}
	}
}
