package posix

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// Inode is what the rules look at. ACL is the access ACL, and counts only if HasACL is set.
type Inode struct {
	*attr.Attr
	ACL ACL
}

// Kinds of access to an inode.
const (
	Exec  = 1
	Write = 2
	Read  = 4
)

// Permission is inode_permission of Linux: nil, Perm for a write to an immutable inode, or Access.
func Permission(c *attr.Cred, n Inode, want uint32) error {
	if want&Write != 0 && n.Flags&attr.FlagImmutable != 0 {
		return status.Perm
	}
	if kernelAllows(c, n, want) || modeAllows(c, n, want) || capsAllow(c, n, want) {
		return nil
	}
	return status.Access
}

func modeAllows(c *attr.Cred, n Inode, want uint32) bool {
	mode := n.Mode
	switch {
	case n.UID == c.UID:
		mode >>= 6
	case n.HasACL && mode&0o070 != 0:
		return n.ACL.allows(c, n.UID, n.GID, want)
	case c.InGroup(n.GID):
		mode >>= 3
	}
	return mode&want == want
}

// IsOwner reports whether the caller may do what only the owner may: inode_owner_or_capable. Where the kernel has not refreshed its attributes
// for the call, UncheckFormerOwner comes first.
func IsOwner(c *attr.Cred, n Inode) bool {
	return c.UID == n.UID || c.Checked() || c.Can(attr.CapFowner)
}

// MaySearch checks that n is a directory that the caller may look names up in.
func MaySearch(c *attr.Cred, n Inode) error {
	if !n.IsDir() {
		return status.NotDir
	}
	return Permission(c, n, Exec)
}

// MayCreate is may_create of Linux: the directory can take a new entry.
func MayCreate(c *attr.Cred, dir Inode) error {
	if dir.Nlink == 0 {
		return status.NotExist
	}
	return Permission(c, dir, Write|Exec)
}

// MayDelete is may_delete of Linux: the directory can lose the entry of victim; wantDir says that it must be a directory, or
// must not be one.
func MayDelete(c *attr.Cred, dir, victim Inode, wantDir bool) error {
	if err := Permission(c, dir, Write|Exec); err != nil {
		return err
	}
	const fixed = attr.FlagAppend | attr.FlagImmutable
	if err := stickyAllows(c, dir, victim); err != nil {
		return err
	}
	switch {
	case dir.Flags&attr.FlagAppend != 0, victim.Flags&fixed != 0:
		return status.Perm
	case wantDir && !victim.IsDir():
		return status.NotDir
	case wantDir && victim.FID == fid.Root:
		return status.Busy
	case !wantDir && victim.IsDir():
		return status.IsDir
	case dir.Nlink == 0:
		return status.NotExist
	}
	return nil
}

// MayOpen is may_open of Linux for the flags of open(2).
func MayOpen(c *attr.Cred, n Inode, flags uint32) error {
	access := flags & OAccMode
	switch n.Type() {
	case attr.TypeLink:
		if flags&ODirectory != 0 {
			return status.NotDir
		}
		return status.Loop
	case attr.TypeDir:
		if access != ORdonly || flags&(OTrunc|OCreat) != 0 {
			return status.IsDir
		}
	default:
		if flags&ODirectory != 0 {
			return status.NotDir
		}
	}
	var want uint32
	switch {
	case flags&OExec != 0 && access == ORdonly:
		want = Exec
	case access == ORdonly:
		want = Read
	case access == OWronly:
		want = Write
	default:
		want = Read | Write
	}
	if flags&OTrunc != 0 {
		want |= Write
	}
	if err := Permission(c, n, want); err != nil {
		return err
	}
	if n.Flags&attr.FlagAppend != 0 && ((access != ORdonly && flags&OAppend == 0) || flags&OTrunc != 0) {
		return status.Perm
	}
	if flags&ONoatime != 0 && !IsOwner(c, n) {
		return status.Perm
	}
	return nil
}

// Flags of open(2) on Linux that a request carries. OExec is the kernel's own mark of an execve.
const (
	OAccMode   = 0o3
	ORdonly    = 0o0
	OWronly    = 0o1
	ORdwr      = 0o2
	OExec      = 0o40
	OCreat     = 0o100
	OExcl      = 0o200
	OTrunc     = 0o1000
	OAppend    = 0o2000
	ODirectory = 0o200000
	ONoatime   = 0o1000000
)

// OnlyUpdates reports whether an open with these flags writes into an existing file, which it neither truncates nor reads.
func OnlyUpdates(flags uint32) bool { return flags&(OAccMode|OCreat|OTrunc) == OWronly }

// Writes reports whether an open with these flags can write.
func Writes(flags uint32) bool { return flags&OAccMode != ORdonly }

// DropSgid reports whether a change of the content or the owner by c clears n's set-gid bit:
// setattr_should_drop_sgid. Without group execute the bit is kept for members of the group.
func DropSgid(c *attr.Cred, n Inode) bool {
	return n.Mode&attr.SetGID != 0 && (n.Mode&0o010 != 0 || !KeepsSgid(c, n.GID))
}

// KillSuid clears what a write by c clears: set-uid and set-gid of a regular file, unless c holds CAP_FSETID.
func KillSuid(c *attr.Cred, n Inode) {
	if c.Can(attr.CapFsetid) || !n.IsFile() {
		return
	}
	drop := uint32(attr.SetUID)
	if DropSgid(c, n) {
		drop |= attr.SetGID
	}
	n.Mode &^= drop
}

// MayChangeLayout checks a change of n's layout: the caller owns n or may write it, and n is neither immutable nor append-only.
func MayChangeLayout(c *attr.Cred, n Inode) error {
	if n.Flags&(attr.FlagImmutable|attr.FlagAppend) != 0 {
		return status.Perm
	}
	if IsOwner(c, n) {
		return nil
	}
	return Permission(c, n, Write)
}

// What follows permits a request besides the caller's ids: capabilities, and the check that the client's kernel has made (attr.Claims).

// ErrUnchecked is for a name that leads to another inode than the one that the client's kernel has checked. ESTALE makes the kernel look the name
// up and check again. It is no bare status.Stale, which operations take for an inode that is gone.
var ErrUnchecked = status.Errorf(status.Stale, "mdt: the name has changed since the client checked the permission")

// capsAllow reports whether a capability overrides the permission bits. None makes a file executable that has no execute bit.
func capsAllow(c *attr.Cred, n Inode, want uint32) bool {
	if c.Can(attr.CapDACReadSearch) && (want == Read || (n.IsDir() && want&Write == 0)) {
		return true
	}
	return c.Can(attr.CapDACOverride) && (n.IsDir() || want&Exec == 0 || n.Mode&0o111 != 0)
}

// kernelAllows reports whether the check of the client's kernel settles an access: outright, or by a group that the caller may be taken to be in.
func kernelAllows(c *attr.Cred, n Inode, want uint32) bool {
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
		if a.tag(i) == aclGroupObj && allowsMember(c, n, n.GID, want) {
			return true
		}
		if a.tag(i) == aclGroup && allowsMember(c, n, a.id(i), want) {
			return true
		}
	}
	return false
}

// allowsMember reports whether the caller may be taken to be in a group, and has the access then.
func allowsMember(c *attr.Cred, n Inode, gid, want uint32) bool {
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
func UncheckFormerOwner(c *attr.Cred, n Inode) {
	if c.Checked() && !c.CheckedOwner(n.Attr) {
		c.Uncheck()
	}
}

// stickyAllows checks that a directory's sticky bit lets the caller take a name from victim. The kernel's check counts only for the inode and the
// owner that it was made on: another client may have changed either since.
func stickyAllows(c *attr.Cred, dir, victim Inode) error {
	switch {
	case dir.Mode&attr.Sticky == 0, c.UID == victim.UID, c.UID == dir.UID, c.Can(attr.CapFowner):
		return nil
	case !c.Checked():
		return status.Perm
	case !c.CheckedOwner(victim.Attr):
		return ErrUnchecked
	}
	return nil
}

// MayListAndSearch checks a listing with attributes for a caller that has not opened the directory. The kernel has checked read permission alone, which
// settles it only where everybody who may read may search too.
func MayListAndSearch(c attr.Cred, dir Inode) error {
	if !readersSearch(dir) {
		c.Uncheck()
	}
	return Permission(&c, dir, Read|Exec)
}

// readersSearch reports whether each class of a directory's mode, and each entry of its ACL, that gives read permission gives search permission.
func readersSearch(dir Inode) bool {
	a := dir.ACL
	for i := range a.count() {
		if a.perm(i)&(Read|Exec) == Read {
			return false
		}
	}
	return dir.Mode>>2&0o111&^dir.Mode == 0
}
