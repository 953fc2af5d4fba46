package record

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
)

// This file has what permits a request beside the caller's ids: capabilities, and the check that the client's kernel has made (attr.Claims).

// ErrUnchecked is for a name that leads to another inode than the one that the client's kernel has checked. ESTALE makes the kernel look the name
// up and check again. It is no bare status.Stale, which operations take for an inode that is gone.
var ErrUnchecked = status.Errorf(status.Stale, "mdt: the name has changed since the client checked the permission")

// capsAllow reports whether a capability overrides the permission bits. None makes a file executable that has no execute bit.
func capsAllow(c *attr.Cred, n *Inode, want uint32) bool {
	if c.Can(attr.CapDACReadSearch) && (want == Read || n.IsDir() && want&Write == 0) {
		return true
	}
	return c.Can(attr.CapDACOverride) && (n.IsDir() || want&Exec == 0 || n.Mode&0o111 != 0)
}

// kernelAllows reports whether the check of the client's kernel settles an access: outright, or by a group that the caller may be taken to be in.
func kernelAllows(c *attr.Cred, n *Inode, want uint32) bool {
	switch {
	case n.HasACL && !c.Claims.Has(attr.ClaimACL):
		return false
	case c.Checked():
		return true
	case c.Possible == nil:
		return false
	case !n.HasACL:
		return allowsMember(c, n, n.GID, want)
	}
	a := n.ACL
	for i := range a.count() {
		if a.tag(i) == aclGroupObj && allowsMember(c, n, n.GID, want) || a.tag(i) == aclGroup && allowsMember(c, n, a.id(i), want) {
			return true
		}
	}
	return false
}

// allowsMember reports whether the caller may be taken to be in a group, and has the access then.
func allowsMember(c *attr.Cred, n *Inode, gid, want uint32) bool {
	return c.MayBeInGroup(gid) && modeAllows(&attr.Cred{UID: c.UID, GID: gid}, n, want)
}

// KeepsSgid reports whether the caller may keep the set-gid bit of an inode of this group.
func KeepsSgid(c *attr.Cred, gid uint32) bool {
	if c.InGroup(gid) || c.Can(attr.CapFsetid) {
		return true
	}
	return c.Claims.Has(attr.ClaimSetGID) && (c.Checked() || c.MayBeInGroup(gid))
}

// UncheckFormerOwner withdraws the kernel's check from a request that changes n, unless it was made with n's present owner and group. The caller's own ids
// and capabilities decide then.
func UncheckFormerOwner(c *attr.Cred, n *Inode) {
	if c.Checked() && !c.CheckedOwner(&n.Attr) {
		c.Uncheck()
	}
}

// stickyAllows checks that a directory's sticky bit lets the caller take a name from victim. The kernel's check counts only for the inode and the
// owner that it was made on: another client may have changed either since.
func stickyAllows(c *attr.Cred, dir, victim *Inode) error {
	switch {
	case dir.Mode&attr.Sticky == 0, c.UID == victim.UID, c.UID == dir.UID, c.Can(attr.CapFowner):
		return nil
	case !c.Checked():
		return status.Perm
	case !c.CheckedOwner(&victim.Attr):
		return ErrUnchecked
	}
	return nil
}

// MayListAndSearch checks a listing with attributes for a caller that has not opened the directory. The kernel has checked read permission alone, which
// settles it only where everybody who may read may search too.
func MayListAndSearch(c attr.Cred, dir *Inode) error {
	if !readersSearch(dir) {
		c.Uncheck()
	}
	return Permission(&c, dir, Read|Exec)
}

// readersSearch reports whether each class of a directory's mode, and each entry of its ACL, that gives read permission gives search permission.
func readersSearch(dir *Inode) bool {
	a := dir.ACL
	for i := range a.count() {
		if a.perm(i)&(Read|Exec) == Read {
			return false
		}
	}
	return dir.Mode>>2&0o111&^dir.Mode == 0
}
