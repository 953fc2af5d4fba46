package metacache

import (
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
)

// This file follows this client's unlinks and renames. After the reply to a rename the kernel moves the dentry to the new
// name, with its timeout, which must not carry a cached name away from its recall.
//
// Invariant: at that reply, either the dentry has expired, or its inode has the new name and a recall can reach the dentry
// by file handle.

// HiddenName is a name that this client is changing.
type HiddenName struct {
	entry name
	// inode is what the name led to, or nil if that is not known. epoch is its epoch then.
	inode *inode
	epoch uint32
}

// FID is the inode that the name led to, or the zero FID if that is not known.
func (h HiddenName) FID() fid.FID {
	if h.inode == nil {
		return fid.FID{}
	}
	return h.inode.fid
}

// Hide comes before a request that changes a name. It also invalidates the attributes of what the name leads to.
func (c *Cache) Hide(e Entry) HiddenName {
	h := c.inodes.hide(e.key())
	if h.inode != nil {
		c.Invalidate(h.inode.fid)
	}
	return h
}

func (t *inodeTable) hide(e name) HiddenName {
	h := HiddenName{entry: e}
	n := t.byName(e)
	if n == nil {
		return h
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hideLocked(e) {
		h.inode = n
		h.epoch = n.epoch
	}
	return h
}

// Removed forgets a name that this client has removed, whatever it leads to by now: an earlier lookup may have brought it
// back. Precondition: EntriesChanged was called for the directory, so that no such lookup is cached later.
func (c *Cache) Removed(h HiddenName) {
	n := c.inodes.byName(h.entry)
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	c.inodes.removeNameLocked(n, h.entry)
}

// Renamed follows a rename that the MDT has made. It may wait for the kernel.
// Precondition: as for Removed, for both directories.
func (c *Cache) Renamed(source, dest HiddenName, out *mdc.Renamed, exchange bool) {
	c.hideAgain(&source)
	c.hideAgain(&dest)
	// The old names expire before any inode gets its new one. A recall of a new name, under which the kernel still has the other inode,
	// removes that dentry. Nothing can expire the dentry then, and the kernel's rename puts it back with its timeout.
	c.kernel.expireIfLinked(source, &out.Moved)
	c.kernel.expireIfRecalled(source.entry)
	if exchange {
		c.kernel.expireIfLinked(dest, &out.Target)
		c.kernel.expireIfRecalled(dest.entry)
		c.inodes.move(dest, out.Target.FID, source.entry)
	} else {
		c.Removed(dest)
	}
	c.inodes.move(source, out.Moved.FID, dest.entry)
	// Recalls that begin from now on have the new names. Those that are under way might come too late for the old ones.
	c.kernel.expireIfRecalled(source.entry)
	if exchange {
		c.kernel.expireIfRecalled(dest.entry)
	}
}

// hideAgain sets h.inode to what the name leads to now. A lookup during the request may have given the name to another inode. The epoch of
// that inode differs from h.epoch, so move keeps its new name hidden. The former inode's dentry expires: no recall would know its new name.
func (c *Cache) hideAgain(h *HiddenName) {
	former := h.inode
	h.inode = c.inodes.hide(h.entry).inode
	if former == nil || former == h.inode {
		return
	}
	former.mu.Lock()
	isNotRecalled := former.linkLocked(h.entry) >= 0
	former.mu.Unlock()
	if isNotRecalled {
		c.kernel.expire(h.entry, former.fid)
	}
}

// move gives an inode the name to which a rename has moved it. If the MDT has moved another inode, or a lock was lost
// meanwhile, that name may lead elsewhere, and stays hidden.
func (t *inodeTable) move(from HiddenName, moved fid.FID, to name) {
	n := from.inode
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.hasLocked(ldlm.Lookup) {
		return
	}
	t.removeNameLocked(n, from.entry) // Under one hold of the mutex, so that a recall finds one of the two names.
	t.addNameLocked(n, to)
	if n.fid != moved || n.epoch != from.epoch {
		n.hideLocked(to)
	}
}

// expireIfLinked expires the name of a file with hard links, because a file handle does not choose among its dentries.
func (l *kernelLink) expireIfLinked(h HiddenName, a *attr.Attr) {
	n := h.inode
	if n == nil || a.Nlink < 2 || a.IsDir() {
		return
	}
	n.mu.Lock()
	cached := n.inKernel&kernelEntry != 0
	n.mu.Unlock()
	if cached {
		l.expire(h.entry, n.fid)
	}
}

// expireIfRecalled expires a name whose recall is under way.
func (l *kernelLink) expireIfRecalled(e name) { l.expire(e, l.recalled.at(e)...) }

// expire makes the kernel look a name up again that leads to one of these inodes.
func (l *kernelLink) expire(e name, inodes ...fid.FID) {
	if k := l.get(); k != nil {
		for _, f := range inodes {
			k.DropEntries(f, entries([]link{{entry: e}}), true)
		}
	}
}

// recalledNames has the names that a recall has taken from their inodes, until the kernel has expired them. The zero value is empty.
type recalledNames struct {
	mu     sync.Mutex
	inodes map[name][]fid.FID // guarded by mu
}

// add enters the names of an invalidation.
func (r *recalledNames) add(v invalidation) {
	if v.parts&kernelEntry == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.inodes == nil {
		r.inodes = map[name][]fid.FID{}
	}
	for _, l := range v.names {
		r.inodes[l.entry] = append(r.inodes[l.entry], v.fid)
	}
}

// remove undoes add.
func (r *recalledNames) remove(v invalidation) {
	if v.parts&kernelEntry == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range v.names {
		if list := r.inodes[l.entry]; len(list) > 1 {
			i := slices.Index(list, v.fid)
			r.inodes[l.entry] = slices.Delete(list, i, i+1)
		} else {
			delete(r.inodes, l.entry)
		}
	}
}

// at returns the inodes for which a name is being recalled.
func (r *recalledNames) at(e name) []fid.FID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.inodes[e])
}
