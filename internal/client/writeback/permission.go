package writeback

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/internal/rules/posix"
)

// This file decides which callers' changes may be deferred. The rules themselves are those of package posix. They are applied
// to the least that the MDT can take a caller for, so that its decision can only be the same.

// least returns those credentials for a call on an inode. They have no groups, which a batch does not carry. ok is false if
// the MDT may take the caller for somebody else than the inode's owner, and no kernel's check makes up for that.
func (t *terms) least(who *mdc.Caller, a *attr.Attr) (c attr.Cred, ok bool) {
	c = attr.Cred{UID: who.UID, GID: who.GID, Umask: who.Umask, Claims: attr.ClaimCaps}
	if t.Trusted && who.Checked() {
		c.Claims |= attr.ClaimChecked
		return c, true
	}
	return c, t.owns(who, a)
}

// owns reports whether the MDT takes a caller for an inode's owner. Unless it trusts the mount, it gives root's ids to somebody else.
func (t *terms) owns(who *mdc.Caller, a *attr.Attr) bool {
	noRootID := who.UID != 0 && who.GID != 0 && a.GID != 0
	return who.UID == a.UID && (t.Trusted || noRootID)
}

// mayCreate reports whether the MDT is certain to permit a new entry in a directory.
func (t *terms) mayCreate(who *mdc.Caller, dir *inode) bool {
	c, ok := t.least(who, &dir.attr)
	return ok && posix.MayCreate(&c, dir.posix()) == nil
}

// mayUnname reports whether it is certain to let n, which may be nil, be taken out of a directory.
func (t *terms) mayUnname(who *mdc.Caller, dir, n *inode) bool {
	if n == nil || n.state != held || n.leased {
		return false
	}
	c, ok := t.least(who, &dir.attr)
	return ok && posix.MayDelete(&c, dir.posix(), n.posix(), n.attr.IsDir()) == nil
}

// mayOpen reports whether it is certain to permit an open with these flags of open(2), as the open of a file that exists.
func (t *terms) mayOpen(who *mdc.Caller, a *attr.Attr, flags uint32) bool {
	c, ok := t.least(who, a)
	return ok && posix.MayOpen(&c, posix.Inode{Attr: a}, flags&posix.OAccMode) == nil
}

// maySetUserXattr reports whether it is certain to permit a change of an extended attribute of users.
func (t *terms) maySetUserXattr(who *mdc.Caller, n *inode) bool {
	c, ok := t.least(who, &n.attr)
	return ok && posix.MayXattr(&c, n.posix(), posix.ClassUser, posix.Write) == nil
}

// maySet reports whether it is certain to change the attributes in valid to those of next, and to permit n's opens afterwards.
func (t *terms) maySet(who *mdc.Caller, n *inode, next *attr.Attr, valid attr.Valid) bool {
	for _, f := range n.files {
		if !t.mayOpen(&f.who, next, f.flags) {
			return false
		}
	}
	chmod := valid.Has(attr.ValidMode)
	plainFile := next.IsFile() && next.Mode&(attr.SetUID|attr.SetGID) == 0
	if chmod && !next.IsDir() && !plainFile { // Later writes and chowns would have to clear the set-id bits.
		return false
	}
	// The kernel's check does not count here: it holds only for the owner that the kernel had cached.
	c := attr.Cred{UID: who.UID, GID: who.GID, Claims: attr.ClaimCaps}
	const privileges = attr.CapChown | attr.CapFowner | attr.CapFsetid
	switch {
	case t.Trusted && who.Can(attr.CapChown) && who.Can(attr.CapFowner) && who.Can(attr.CapFsetid):
		c.Caps = privileges
	case !t.owns(who, &n.attr), next.GID != n.attr.GID: // An id map may lack the new group.
		return false
	}
	if chmod && posix.Chmod(&c, next, next.Mode) != next.Mode { // The caller's other groups decide whether set-gid stays.
		return false
	}
	return posix.MaySetAttr(&c, n.posix(), next, valid, &posix.Rights{}) == nil
}

// mayUse reports whether a caller may be served from a held inode, which is nil for a directory that is not held.
func (c *Cache) mayUse(who *mdc.Caller, n *inode, rule posix.Rule) bool {
	var a *attr.Attr
	if n != nil {
		a = &n.attr
	}
	return posix.Certain(&who.Cred, a, c.o.Trusted != nil && c.o.Trusted(), rule)
}

// posix is n as the rules see it. A held inode has no ACL.
func (n *inode) posix() posix.Inode { return posix.Inode{Attr: &n.attr} }
