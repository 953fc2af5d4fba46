package client

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/metacache"
)

// This file is how the kernel's side of a mount learns what it may cache, and says what it has dropped.

// Told is what the kernel may cache of a reply.
type Told struct{ Entry, Attr bool }

// Tell says what the kernel may cache of attributes that go to it now, as the reply about an entry or, with an empty
// name, about an inode. That is invalidated before its lock is released.
func (c *Client) Tell(a *attr.Attr, parent uint64, entry string) (t Told) {
	t.Entry, t.Attr = c.meta.Allow(a, parent, entry)
	return t
}

// Untold notes that the kernel has dropped an inode's attributes by itself.
func (c *Client) Untold(f fid.FID) { c.meta.KernelDroppedAttr(f) }

// KernelForgot notes that the kernel has dropped an inode, with its attributes and pages.
func (c *Client) KernelForgot(f fid.FID) { c.meta.KernelForgot(f) }

// UntoldNames notes that the kernel is going to look every name up again.
func (c *Client) UntoldNames() { c.meta.KernelDroppedNames() }

// pruner is a Kernel that can free inodes. Its methods are those of metacache.Kernel.
type pruner interface {
	Unused(file fid.FID)
	Lacks(file fid.FID, allowedAt time.Time) bool
}

// lister is a Kernel that caches listings.
type lister interface{ DropListing(dir fid.FID) }

// metaKernel is a Kernel as a metacache.Kernel. Where the Kernel lacks an optional method, nothing happens.
type metaKernel struct{ Kernel }

func (k metaKernel) DropEntries(child fid.FID, names []metacache.Entry, cached bool) {
	entries := make([]Entry, len(names))
	for i, e := range names {
		entries[i] = Entry(e)
	}
	k.Kernel.DropEntries(child, entries, cached)
}

func (k metaKernel) DropListing(dir fid.FID) {
	if l, ok := k.Kernel.(lister); ok {
		l.DropListing(dir)
	}
}

func (k metaKernel) MayMove(dir fid.FID) {
	if mover, ok := k.Kernel.(Mover); ok {
		mover.MayMove(dir)
	}
}

func (k metaKernel) Unused(file fid.FID) {
	if p, ok := k.Kernel.(pruner); ok {
		p.Unused(file)
	}
}

func (k metaKernel) Lacks(file fid.FID, allowedAt time.Time) bool {
	p, ok := k.Kernel.(pruner)
	return ok && p.Lacks(file, allowedAt)
}
