package metacache

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

// This file fills Cache.Names from a listing. The kernel looks each name up before it creates it, which doubles the requests of a job
// in a directory that another client has made, or that write-back has released.

const (
	// lookupsBeforeListing is how many new names of a small directory are looked up before it is listed.
	lookupsBeforeListing = 8
	// listedBytesPerLookup is how much of a directory's size can be listed in about the time of one lookup.
	listedBytesPerLookup = 2048
	// ListedNamesMax bounds the directories that are listed.
	ListedNamesMax = 1 << 16
)

// WantsNames reports whether the lookups of new names in a directory have cost as much as a listing would. It then counts anew.
// r is from BeginLookup.
func (c *Cache) WantsNames(r *Request) bool {
	n := r.inode
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	size := n.attr.Size
	if uint64(n.newNames) < lookupsBeforeListing+size/listedBytesPerLookup || size >= attr.DirSize(ListedNamesMax) {
		return false
	}
	n.newNames = 0
	return !c.Names.Knows(n.fid.Ino())
}

// KeepNames caches that a directory has no other names than these. They were listed after BeginLookup returned r.
func (c *Cache) KeepNames(r *Request, dir fid.FID, names []string) {
	if n := c.lockIfUnchanged(r, dir); n != nil {
		defer n.mu.Unlock()
		n.listed = true
		c.Names.Fill(dir.Ino(), names)
	}
}

// forgetEntriesLocked drops what the UPDATE lock of a directory tells of names that it lacks.
func (c *Cache) forgetEntriesLocked(n *inode) {
	c.forgetAbsentLocked(n)
	n.newNames = 0
	if n.listed {
		n.listed = false
		c.Names.Forget(n.fid.Ino()) // Under the mutex, so that it comes after a KeepNames that has found the old epoch.
	}
}
