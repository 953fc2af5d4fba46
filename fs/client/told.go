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
	// toldSize goes with toldAttr where that stands for the size too, and not for an ACL alone.
	toldSize
	toldAll = toldEntry | toldAttr | toldLately | toldSize
)

// Told is what the kernel may keep of an answer.
type Told struct{ Entry, Attr bool }

// Tell says what the kernel may keep of attributes that go to it now, as the answer about an entry or, with an empty name,
// about an inode. What it may keep is taken back before its lock goes.
func (c *Client) Tell(a *attr.Attr, parent uint64, entry string) Told {
	var t Told
	n := c.nodes.find(a.FID.Ino())
	hot := c.hot.is(a.FID.Ino())
	if n == nil || hot && !a.IsDir() {
		return t
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	t.Attr = !hot && n.valid&attrBits == attrBits && a.Under == n.epoch && a.Under != 0 && !a.Volatile && (!a.IsFile() || a.SizeValid)
	t.Entry = entry != "" && n.valid&ldlm.Lookup != 0 && n.leadsLocked(name{parent, entry}) && !c.sharing.losingNames.is(parent) &&
		(a.IsDir() || n.createdMsec != 0 || !c.hot.is(parent)) // Other clients are likely to remove their own files.
	if t.Attr {
		n.told |= toldAttr | toldLately | toldSize
	}
	if t.Entry {
		n.told |= toldEntry
	}
	if t.Attr || t.Entry {
		n.toldAt = time.Now()
	}
	return t
}

// toldFor is longer than the kernel believes what it was told.
const toldFor = 2 * time.Minute

// belief is what the kernel has to forget of one inode.
type belief struct {
	names []link
	told  told
	at    time.Time
	// recent says that an answer may still be on its way to the kernel.
	recent bool
}

// believedLocked is what of bits the kernel may still believe, which has to be taken back: the node forgets that it was told.
// The caller must pass the result to takeBack.
func (c *Client) believedLocked(n *node, bits told, names []link) belief {
	b, age := belief{names: names, told: n.told & bits, at: n.toldAt}, time.Since(n.toldAt)
	if n.told &^= bits; age > toldFor {
		b.told = 0
	}
	b.recent = !n.gone && age < recently
	c.recalled.add(n.fid, b)
	return b
}

// takeBack makes the kernel forget a belief.
func (c *Client) takeBack(f fid.FID, b belief) {
	defer c.recalled.remove(f, b)
	k := c.kernel.Load()
	if k == nil {
		return
	}
	if b.told&toldEntry != 0 {
		k.DropEntries(f, entries(b.names), true)
	}
	if b.told&toldAttr != 0 {
		k.DropAttr(f, b.recent)
	}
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

// KernelForgot notes that the kernel has dropped an inode, with its attributes and pages.
func (c *Client) KernelForgot(f fid.FID) {
	if n := c.nodes.find(f.Ino()); n != nil {
		n.mu.Lock()
		n.told &^= toldLately
		n.pages = false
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
	return n.told == toldEntry|toldAttr|toldLately|toldSize && n.attr.IsFile() && n.attr.Nlink == 1 && n.toldAt.UnixNano() > since
}
