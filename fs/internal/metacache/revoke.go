package metacache

import (
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/ldlm"
)

// This file drops what a lock covers, here and in the kernel. Nothing in it waits for a request.

// Recalled notes that another client wants bits of an inode. It comes before their Revoke.
func (c *Cache) Recalled(f fid.FID, bits ldlm.Bits) {
	c.sharing.recalled(f, bits)
	if bits != ldlm.DOM {
		c.contended.add(f.Ino())
	}
}

// Revoke drops what some bits of an inode cover. recalled says that another client wants them. It returns the handle of a
// cached open that the caller has to close, or 0.
func (c *Cache) Revoke(f fid.FID, bits ldlm.Bits, recalled bool) (handle uint64) {
	if bits&ldlm.Update != 0 {
		c.Names.Forget(f.Ino())
	}
	n := c.inodes.find(f)
	if n == nil {
		return 0
	}
	n.mu.Lock()
	if bits&openBits != 0 {
		handle = c.Opens.takeLocked(n)
	}
	prunable := !recalled && c.inodes.prunableLocked(n)
	isDir := n.attr.IsDir()
	n.loseLocked(bits, c.inodes.nextEpoch())
	if bits&ldlm.Update != 0 {
		c.forgetEntriesLocked(n)
	}
	for _, l := range n.names {
		c.KernelListings.lossesOf(l.entry.parent).Add(1)
	}
	var names []link
	var lost kernelParts
	if bits&ldlm.Lookup != 0 {
		names = n.names
		n.names = nil
		lost |= kernelEntry
	}
	if bits&(attrBits|ldlm.Xattr) != 0 {
		lost |= kernelAttr | kernelSize
	}
	inKernel := c.kernel.beginLocked(n, lost, names)
	c.inodes.unindexLocked(n, names)
	empty := n.held == 0
	n.mu.Unlock()

	c.KernelListings.outdate(f)
	c.Tables.drop(f)
	if empty {
		c.inodes.drop(n)
	}
	if recalled {
		for _, l := range names {
			c.contended.add(l.entry.parent)
			c.sharing.losingNames.add(l.entry.parent)
		}
	}
	if empty && prunable {
		c.kernel.invalidateAndPrune(inKernel)
	} else {
		c.kernel.invalidate(inKernel)
	}
	mayBeRenamed := recalled && isDir && len(names) > 0 && bits&removalBits != removalBits
	if k := c.kernel.get(); k != nil && mayBeRenamed {
		k.MayMove(f)
	}
	return handle
}

// loseLocked drops what some bits cover, apart from the names and the cached open, and begins a new epoch.
func (n *inode) loseLocked(bits ldlm.Bits, epoch uint32) {
	n.held &^= bits
	n.valid &= n.held
	if !n.hasLocked(attrBits) {
		n.valid &^= attrBits
	}
	n.epoch = epoch
	n.checks = 0
	n.attr.Under = epoch // What is still valid is as it was.
	if bits&ldlm.Layout != 0 {
		n.hasPages = false
	}
	if bits&ldlm.Perm != 0 {
		n.permValid = false
	}
	if bits&ldlm.Update != 0 {
		n.reserved = false
	}
	if bits&ldlm.Xattr != 0 {
		n.xattrs = nil
	}
}

// Silent invalidates all that the kernel has cached under an MDT's locks. The MDT may have given those to others.
func (c *Cache) Silent(mdt *lmv.MDT) {
	c.invalidatingAll.Lock()
	defer c.invalidatingAll.Unlock()
	for n := range c.inodes.all {
		if c.mdts.Of(n.fid) != mdt {
			continue
		}
		n.mu.Lock()
		inKernel := c.kernel.beginLocked(n, kernelAll, slices.Clone(n.names))
		n.mu.Unlock()
		c.kernel.invalidate(inKernel)
	}
	c.KernelListings.outdateAllOf(mdt)
}

// Forget drops all that an MDT's locks have covered, after these were lost. It calls beforeKernel once the cache is empty,
// and then waits for the kernel: the kernel's next requests must find nothing old.
func (c *Cache) Forget(mdt *lmv.MDT, beforeKernel func()) {
	c.invalidatingAll.Lock()
	defer c.invalidatingAll.Unlock()
	mdt.LostLocks()
	c.Names.ForgetIf(func(dir uint64) bool { return c.mdts.Of(fid.FromIno(dir)) == mdt })
	c.changes.markAll(mdt) // Before the inodes go, or a reply under way could bring one back.
	mdt.MDC.ForgetSequences()
	var inKernel []invalidation
	for n := range c.inodes.all {
		if c.mdts.Of(n.fid) != mdt {
			continue
		}
		n.mu.Lock()
		c.Opens.takeLocked(n) // The MDT has lost the handle, so there is nothing to close.
		if v := c.kernel.beginLocked(n, kernelAll, n.names); v.parts != 0 {
			inKernel = append(inKernel, v)
		}
		c.inodes.unindexLocked(n, n.names)
		n.names = nil
		c.forgetEntriesLocked(n)
		n.loseLocked(ldlm.Full|n.held, c.inodes.nextEpoch())
		n.mu.Unlock()
		c.inodes.drop(n)
	}
	beforeKernel()
	c.KernelListings.outdateAllOf(mdt)
	for _, v := range inKernel {
		c.kernel.invalidate(v)
	}
}
