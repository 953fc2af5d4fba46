package client

import (
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

// This file decides which handles of directories use the kernel's cache of listings. metacache.KernelListings keeps
// that cache right.

// coldShare bounds the entries of a cached listing whose attributes the kernel may lack, to one in so many. Each may
// cost a lookup at the MDT.
const coldShare = 16

// kernelListing is a handle's part in that cache.
type kernelListing struct {
	// claimed says that the handle fills the cache, and inherited that it may.
	claimed, inherited bool
	// begun is nil unless a claimed handle has listed from the start. entries and cold count what it has delivered since.
	begun         *metacache.KernelListing
	entries, cold int
}

// CacheInKernel reports whether a handle that was just opened is to use the kernel's cache of listings. isWide is as
// for Wide.
//
// Filling that cache would slow down a walk, so the directory must have been listed before. A listing that moves the
// access time must reach the client.
func (d *Dir) CacheInKernel(isWide func() bool) bool {
	meta := d.c.meta
	if d.f.IsAlias() || !meta.Tables.WasListed(d.f) || d.AtimeDue(&d.opened) || !isWide() || !meta.KernelListings.Claim(d.f) {
		return false
	}
	d.width.Do(func() { d.wide = true })
	d.kernel.claimed = true
	return true
}

// InheritKernelCache takes the place of CacheInKernel for a handle that an earlier process has opened.
func (d *Dir) InheritKernelCache() {
	d.kernel.inherited = true
	d.c.meta.KernelListings.Inherit(d.f)
}

func (k *kernelListing) isCaching() bool { return k.claimed || k.inherited }

// begin comes before a listing from the start of d.
func (k *kernelListing) begin(d *Dir) {
	if k.claimed {
		k.begun = d.c.meta.KernelListings.Begin(d.f)
		k.entries = 0
		k.cold = 0
	}
}

// count notes an entry that was delivered. isWarm says that the kernel has its attributes.
func (k *kernelListing) count(e *mdc.Dirent, isWarm bool) {
	k.entries++
	if !isWarm && e.Cookie > lastDotCookie {
		k.cold++
	}
}

// end comes before the empty reply that ends a listing of d.
func (k *kernelListing) end(d *Dir) error {
	if k.isCaching() && d.at == 0 {
		// Only a removed directory lacks its dots. The kernel would cache an empty listing without a page to drop.
		return status.NotExist
	}
	d.c.meta.Tables.NoteListed(d.f)
	listings := &d.c.meta.KernelListings
	if k.begun != nil && k.cold*coldShare <= k.entries {
		listings.Keep(d.f, k.begun)
	} else if k.isCaching() {
		listings.Drop(d.f)
	}
	k.begun = nil
	return nil
}
