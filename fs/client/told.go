package client

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

// told is a set of what the kernel may believe.
type told uint8

const (
	toldEntry told = 1 << iota
	toldAttr
	// toldLately is no promise: the kernel is likely to have the attributes still.
	toldLately
)

// Told is what the kernel may keep of an answer.
type Told struct{ Entry, Attr bool }

// Tell says what the kernel may keep of attributes that go to it now, as the answer about an entry or, with an empty name,
// about an inode. What it may keep is taken back before its lock goes.
func (c *Client) Tell(a *attr.Attr, parent uint64, entry string) Told {
	var t Told
	n := c.nodes.find(a.FID.Ino())
	if n == nil || c.hot.is(a.FID.Ino()) {
		return t
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	t.Attr = n.valid&attrBits == attrBits && a.Under == n.epoch && a.Under != 0 && !a.Volatile && (!a.IsFile() || a.SizeValid)
	t.Entry = entry != "" && n.valid&ldlm.Lookup != 0 && n.leadsLocked(name{parent, entry}) && !c.hot.is(parent)
	if t.Attr {
		n.told |= toldAttr | toldLately
	}
	if t.Entry {
		n.told |= toldEntry
	}
	if t.Attr || t.Entry {
		n.toldAt = time.Now()
	}
	return t
}

// toldFresh is for how long a listing does not tell again what the kernel was told: a small part of the time that it may keep it.
const toldFresh = 10 * time.Second

// Untold notes that the kernel has let go of an inode's attributes by itself.
func (c *Client) Untold(f fid.FID) {
	if n := c.nodes.find(f.Ino()); n != nil {
		n.mu.Lock()
		n.told &^= toldLately
		n.mu.Unlock()
	}
}

// UntoldNames notes that the kernel is going to look every name up again.
func (c *Client) UntoldNames() { c.untold.Store(time.Now().UnixNano()) }

// freshSince is the time, in nanoseconds, from which on the kernel is likely to have what it was told.
func (c *Client) freshSince() int64 {
	return max(c.untold.Load(), time.Now().Add(-toldFresh).UnixNano())
}

// fresh reports whether the kernel is likely to have a file's only name and its attributes. If not, it asks for them.
func (n *node) fresh(since int64) bool {
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.told == toldEntry|toldAttr|toldLately && n.attr.IsFile() && n.attr.Nlink == 1 && n.toldAt.UnixNano() > since
}

// Unheard is how much of an open file's size in a may be the work of others that the kernel has not heard of; 0 for none. paged says that the file has been
// open for writes through the kernel's pages.
func (c *Client) Unheard(a *attr.Attr) (size uint64, paged bool) {
	if !a.IsFile() || a.Size == 0 {
		return 0, false
	}
	in := c.find(a.FID.Ino())
	if in == nil {
		return 0, false
	}
	defer c.put(in)
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case in.handles == 0:
		return 0, false
	case in.knowsLocked():
		return min(a.Size, in.unheard), in.paged
	}
	return a.Size, in.paged
}

// Heard notes that the kernel believes a file to have size bytes at least.
func (c *Client) Heard(f fid.FID, size uint64) {
	if in := c.find(f.Ino()); in != nil {
		in.heard(size)
		c.put(in)
	}
}

func (in *inode) heard(size uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if size >= in.unheard {
		in.unheard = 0
	}
}
