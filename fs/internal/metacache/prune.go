package metacache

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// This file has the kernel free the inodes of a listing that outgrows the cache.

// largeDirectory is how many cached entries make a directory large: about three pages of a listing.
const largeDirectory = 4096

func (t *inodeTable) inLargeDirectory(n *inode) bool {
	_, siblings := t.dirs.parent(n)
	return siblings >= largeDirectory
}

// InLargeDirectory reports whether an inode is cached, among so many of its directory that several pages of a listing fit.
func (c *Cache) InLargeDirectory(f fid.FID) bool {
	n := c.inodes.find(f)
	return n != nil && c.inodes.inLargeDirectory(n)
}

// prunableLocked reports whether n is a listed file of a large directory, without cached pages. Others are more likely to
// be used again.
func (t *inodeTable) prunableLocked(n *inode) bool {
	return n.cookie.Load() != 0 && n.attr.IsFile() && !n.hasPages && !n.unlinked && t.inLargeDirectory(n)
}

// invalidateAndPrune is invalidate for a prunable file that leaves the cache.
func (l *kernelLink) invalidateAndPrune(v invalidation) {
	k := l.get()
	if k != nil && k.Lacks(v.fid, v.allowedAt) {
		l.recalled.remove(v)
		return
	}
	l.invalidate(v)
	if k != nil {
		k.Unused(v.fid)
	}
}

// Listed notes where a listing shows an entry. fresh says that the kernel is likely to have its name and attributes, from
// the time that FreshSince has returned or later.
func (c *Cache) Listed(e *mdc.Dirent, since int64) (fresh bool) {
	n := c.inodes.find(e.FID)
	if n == nil {
		return false
	}
	c.inodes.dirs.listed(n, e)
	return n.fresh(since)
}

// PruneBehind is called for each entry that a listing gives to the kernel with attributes. count is how many those are by
// now. Once the listing has outgrown the cache, its files leave the kernel before their locks go, so that no name has to
// be expired then.
func (c *Cache) PruneBehind(f fid.FID, count int64) {
	if count < largeDirectory || count*InodeBytes < c.Tables.limit.Load()*TablesPart {
		return
	}
	n := c.inodes.find(f)
	if n == nil {
		return
	}
	n.mu.Lock()
	prunable := c.inodes.prunableLocked(n)
	n.mu.Unlock()
	if k := c.kernel.get(); k != nil && prunable {
		k.Unused(f)
	}
}
