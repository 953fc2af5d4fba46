package metacache

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/wire"
)

// This file fills the cache from the MDT's replies.

// Request is what was known of an inode when a request about it was sent.
type Request struct {
	// Writer says that the reply makes this client a writer of the file, so that its size holds for that moment only.
	Writer bool

	// inode is nil if it was not cached. epoch and held are its own.
	inode *inode
	epoch uint32
	held  ldlm.Bits
	// at is the point among this client's changes, and evictionEpoch that of the inode's MDT.
	at            uint64
	evictionEpoch uint32
	// table is that of a directory whose entries are to change, or nil.
	table *dirTable
}

// Held are the bits that were held when the request was sent.
func (r *Request) Held() ldlm.Bits { return r.held }

// Begin comes before a request about an inode, and makes e ask for the bits that are not held. The zero FID stands for an
// inode that the reply will name.
func (c *Cache) Begin(f fid.FID, e *mdc.Entry) Request {
	r := Request{at: c.changes.now()}
	e.Want = Wanted
	if f.IsZero() {
		return r
	}
	r.evictionEpoch = c.mdts.Of(f).Epoch()
	c.inodes.snapshot(f, &r)
	e.Want &^= r.held
	if c.Contended(f) {
		e.Want &^= ldlm.Update // It would be recalled at once.
	}
	return r
}

// Keep caches a reply under the lock that came with it, and under those that were held all the time since r. entry leads
// to the inode, and is zero where no name was looked up.
func (c *Cache) Keep(r *Request, e *mdc.Entry, entry Entry) { c.keep(r, e, false, entry.key()) }

// KeepChange is Keep for the reply to a change that this client has made.
func (c *Cache) KeepChange(r *Request, e *mdc.Entry, entry Entry) {
	c.keep(r, e, true, entry.key())
	c.KernelListings.outdate(e.Attr.FID)
}

func (c *Cache) keep(r *Request, e *mdc.Entry, own bool, entry name) {
	f := e.Attr.FID
	newest := own && c.changes.markSince(f.Ino(), r.at)
	n := r.inode
	if n != nil && n.fid != f { // A lookup has found another inode than it expected.
		n = nil
	}
	if e.Lock == 0 && n == nil {
		if own { // Another request may have cached the inode meanwhile.
			c.Invalidate(f)
		}
		return
	}
	deferred := c.deferred(f) // Before the mutex, which comes after write-back's.
	if e.Lock != 0 {
		n = c.inodes.lock(f)
	} else {
		n.mu.Lock()
	}
	defer n.mu.Unlock()
	if !own {
		// Under the mutex: the reply to a change that is marked later is also cached later.
		newest = !c.changes.since(f.Ino(), r.at)
	}
	usable := e.Bits
	if n == r.inode && n.epoch == r.epoch {
		usable |= r.held
	}
	n.held |= e.Bits
	usable &= n.held
	if own {
		n.changedLocked(e.Created)
	}
	if !newest || n.dead || deferred {
		return
	}
	known := n.leadsLocked(entry)
	n.fillLocked(e, usable)
	if usable&ldlm.Lookup != 0 && entry.name != "" {
		c.inodes.addNameLocked(n, entry)
		n.valid |= ldlm.Lookup
	}
	if r.Writer {
		n.attr.SizeValid = false
	}
	if !own && !known && c.changes.since(entry.parent, r.at) {
		n.hideLocked(entry) // This client has changed the directory meanwhile, perhaps this very name.
	}
}

// changedLocked drops what a change by this client may have outdated. That includes the attributes: a request beside the change may
// have cached the old ones, under a lock that does not cover the change's reply.
func (n *inode) changedLocked(created bool) {
	n.xattrs = nil // chmod changes an ACL.
	n.valid &^= attrBits | ldlm.Xattr
	n.permValid = false
	n.open.outdateLocked()
	if created {
		n.createdMsec = time.Now().UnixMilli()
	}
}

// fillLocked takes the parts of a reply that the usable bits cover.
func (n *inode) fillLocked(e *mdc.Entry, usable ldlm.Bits) {
	dirPerm := usable&ldlm.Perm != 0 && e.Attr.IsDir()
	switch {
	case usable&attrBits == attrBits:
		e.Attr.Under = n.epoch
		n.attr = e.Attr
		n.valid |= attrBits
	case dirPerm && n.valid&attrBits == 0:
		n.attr = e.Attr
	}
	if dirPerm {
		n.permValid = true
	}
	if usable&ldlm.Layout != 0 {
		n.layout = append(n.layout[:0], e.Layout...)
		n.valid |= ldlm.Layout
	}
	if usable&ldlm.Xattr != 0 {
		if !n.hasLocked(ldlm.Xattr) {
			n.xattrs = nil
		}
		n.valid |= ldlm.Xattr
	}
}

// BeginReport comes before the request with the last report of a file's writer.
func (c *Cache) BeginReport(f fid.FID) Request {
	r := Request{at: c.changes.now()}
	c.inodes.snapshot(f, &r)
	return r
}

// KeepReported caches the attributes that such a report has left, and reports whether it can. If not, Changed must follow.
func (c *Cache) KeepReported(r *Request, a *attr.Attr) bool {
	n := r.inode
	if r.held&attrBits != attrBits || c.deferred(a.FID) {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	// Under the mutex: a change that is marked later also drops or replaces these attributes later.
	if newest := c.changes.markSince(a.FID.Ino(), r.at); !newest || n.epoch != r.epoch {
		return false
	}
	n.attr = *a
	n.attr.Under = n.epoch
	n.valid |= attrBits
	n.inKernel &^= kernelAttrRecent
	return true
}

// BeginEntries comes before a request that changes a directory's entries.
func (c *Cache) BeginEntries(dir fid.FID) Request {
	r := Request{table: c.Tables.find(dir)}
	c.inodes.snapshot(dir, &r)
	return r
}

// EntriesChanged caches a directory's attributes from the reply to such a request. Parallel changes get their replies in
// any order, so the highest transno counts. Without changes, the directory's table is dropped.
func (c *Cache) EntriesChanged(r *Request, dir fid.FID, a *attr.Attr, transno wire.Transno, changes ...TableEntry) {
	c.MarkAttrChanged(dir)
	c.Tables.enter(r.table, dir, transno, changes)
	n := r.inode
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.checks = 0 // The checks of its own changes say nothing of how often others recall it.
	switch {
	case !n.hasLocked(attrBits):
	case n.epoch != r.epoch || a.FID != dir:
		n.valid &^= attrBits
	case transno > n.changed:
		noXattr := n.attr.NoXattr
		n.changed = transno
		n.attr = *a
		n.attr.NoXattr = noXattr
		n.attr.Under = n.epoch
	}
}

// DeferredEntryChanged is EntriesChanged for a change of write-back that the MDT has acknowledged.
func (c *Cache) DeferredEntryChanged(dir fid.FID, transno wire.Transno, change TableEntry) {
	c.MarkAttrChanged(dir)
	c.Tables.enter(c.Tables.find(dir), dir, transno, []TableEntry{change})
	c.Invalidate(dir)
	c.Names.Forget(dir.Ino())
}

// Unlinked notes that this client has removed an inode's last name, and closes its cached open.
func (c *Cache) Unlinked(f fid.FID) {
	n := c.inodes.find(f)
	if n == nil {
		return
	}
	n.mu.Lock()
	n.unlinked = true
	n.mu.Unlock()
	c.Opens.Close(f, c.Opens.Take(f))
}
