package metacache

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

// This file caches the MDT's replies that a name does not exist. Interpreters and the dynamic loader probe the same names at each start.
//
// Invariant: a name counts as absent only while the directory's UPDATE lock has been held since before it was looked up, and this client
// has not tried to make it since.

// absentMax bounds the absent names of all directories together.
const absentMax = 1 << 16

// BeginLookup comes before the lookup of a name in a directory, for KeepAbsent.
func (c *Cache) BeginLookup(dir fid.FID) Request {
	r := Request{at: c.changes.now()}
	c.inodes.snapshot(dir, &r)
	return r
}

// lockIfUnchanged returns a directory with its mutex locked, or nil if its entries may have changed since BeginLookup returned r.
func (c *Cache) lockIfUnchanged(r *Request, dir fid.FID) *inode {
	n := r.inode
	if n == nil || r.held&ldlm.Update == 0 || c.deferred(dir) {
		return nil
	}
	n.mu.Lock()
	// Under the mutex: a change that is marked later also forgets its name later.
	if n.epoch != r.epoch || c.changes.since(dir.Ino(), r.at) {
		n.mu.Unlock()
		return nil
	}
	return n
}

// KeepAbsent caches the reply that a name does not exist.
func (c *Cache) KeepAbsent(r *Request, e Entry) {
	if c.absentCount.Load() >= absentMax {
		c.forgetAllAbsent()
	}
	n := c.lockIfUnchanged(r, e.Parent)
	if n == nil {
		return
	}
	defer n.mu.Unlock()
	if n.absent == nil {
		n.absent = map[string]struct{}{}
	}
	if _, has := n.absent[e.Name]; !has {
		n.absent[e.Name] = struct{}{}
		c.absentCount.Add(1)
	}
}

// wasNotFound reports whether KeepAbsent has a name.
func (c *Cache) wasNotFound(e Entry) bool {
	n := c.inodes.find(e.Parent)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	_, absent := n.absent[e.Name]
	return absent
}

// forgetAllAbsent makes room. Each name that is still probed comes back with one request.
func (c *Cache) forgetAllAbsent() {
	for n := range c.inodes.all {
		n.mu.Lock()
		c.forgetAbsentLocked(n)
		n.mu.Unlock()
	}
}

func (c *Cache) forgetAbsentLocked(n *inode) {
	if n.absent != nil {
		c.absentCount.Add(-int64(len(n.absent)))
		n.absent = nil
	}
}

// WillName comes before a request that may give a directory a name. The name must not count as absent while the outcome is unknown.
func (c *Cache) WillName(e Entry) {
	c.Names.Add(e.Parent.Ino(), e.Name)
	c.ForgetAbsent(e)
}

// ForgetAbsent follows that request and its EntriesChanged, because a lookup or a listing may have overtaken it.
func (c *Cache) ForgetAbsent(e Entry) {
	n := c.inodes.find(e.Parent)
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, has := n.absent[e.Name]; has {
		delete(n.absent, e.Name)
		c.absentCount.Add(-1)
		n.newNames++
	}
	if n.listed && c.Names.Absent(e.Parent.Ino(), e.Name) {
		c.Names.Add(e.Parent.Ino(), e.Name)
	}
}

// AbsentNames counts the names that KeepAbsent has of a directory.
func (c *Cache) AbsentNames(dir fid.FID) int {
	n := c.inodes.find(dir)
	if n == nil {
		return 0
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.absent)
}
