package posix

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
)

// flagsKept are the chattr flags that can be set.
const flagsKept = attr.FlagSync | attr.FlagImmutable | attr.FlagAppend | attr.FlagNoDump | attr.FlagNoAtime |
	attr.FlagDirSync | attr.FlagProjInh

// timesValid are the bits that change times explicitly.
const (
	timesValid = attr.ValidAtime | attr.ValidMtime
	nowValid   = attr.ValidAtimeNow | attr.ValidMtimeNow
)

// ownChecks are the changes that clear set-uid as a side effect, and have permission checks of their own.
const ownChecks = attr.ValidSize | attr.ValidUID | attr.ValidGID | attr.ValidMode

// ownerRules are the changes that are permitted to an inode's owner.
const ownerRules = attr.ValidMode | attr.ValidUID | attr.ValidGID | attr.ValidFlags | attr.ValidProjID | timesValid | nowValid

// ProjectsOfAll as Rights.ProjectGID lets every owner change a file's project. That is not the default, since an owner who can take files out
// of a project is not bound by its limits.
const ProjectsOfAll = -1

// Rights is what decides on a setattr besides the caller's credentials.
type Rights struct {
	// Writer says that the caller's client is a writer of the file, WriteHandle that the call comes through a handle open for writing.
	Writer, WriteHandle bool
	// ProjectGID is the group whose members may change projects, 0 for root alone, or ProjectsOfAll.
	ProjectGID int64
	// TruncateErr, if not nil, is the error for a new size that the caller's permissions would allow.
	TruncateErr error
}

// mayProject reports whether c may change the project of an inode that it owns.
func (r *Rights) mayProject(c *attr.Cred) bool {
	return c.Can(attr.CapsQuota) || r.ProjectGID == ProjectsOfAll || (r.ProjectGID > 0 && c.InGroup(uint32(r.ProjectGID)))
}

// fixedFlags keep an inode's mode, owner, size and times as they are.
const fixedFlags = attr.FlagAppend | attr.FlagImmutable

// MaySetAttr checks a change of the attributes in valid to those of a: may_setattr and setattr_prepare of Linux, and what
// open and truncate check before them. It may withdraw the kernel's check from c.
func MaySetAttr(c *attr.Cred, n Inode, a *attr.Attr, valid attr.Valid, r *Rights) error {
	if valid.Any(ownerRules) {
		UncheckFormerOwner(c, n)
	}
	if valid.Has(attr.ValidSize) {
		if err := mayTruncate(c, n, a.Size, r); err != nil {
			return err
		}
	}
	if valid.Has(attr.ValidKillSuid) && !valid.Any(ownChecks) && !IsOwner(c, n) && !r.Writer {
		if err := Permission(c, n, Write); err != nil {
			return err // Whoever cannot write cannot clear set-uid either.
		}
	}
	if err := immutableAllows(n, a, valid); err != nil {
		return err
	}
	explicitTimes := valid.Any(timesValid) || (valid.Any(nowValid) && !valid.Has(nowValid))
	if n.Flags&fixedFlags != 0 && (explicitTimes || valid.Any(attr.ValidMode|attr.ValidUID|attr.ValidGID)) {
		return status.Perm
	}
	if err := maySetFlagsAndProject(c, n, a, valid, r); err != nil {
		return err
	}
	if !mayChown(c, n, a, valid) {
		return status.Perm
	}
	if valid.Has(attr.ValidMode) && !IsOwner(c, n) {
		return status.Perm
	}
	return maySetTimes(c, n, valid, explicitTimes, r.WriteHandle)
}

func maySetFlagsAndProject(c *attr.Cred, n Inode, a *attr.Attr, valid attr.Valid, r *Rights) error {
	if valid.Any(attr.ValidFlags|attr.ValidProjID) && !IsOwner(c, n) {
		return status.Perm
	}
	var changedFlags attr.Flags
	if valid.Has(attr.ValidFlags) {
		changedFlags = a.Flags ^ n.Flags
	}
	changesProject := valid.Has(attr.ValidProjID) && a.ProjID != n.ProjID
	switch {
	case (changesProject || changedFlags&attr.FlagProjInh != 0) && !r.mayProject(c):
		return status.Perm
	case !valid.Has(attr.ValidFlags):
		return nil
	case a.Flags&^flagsKept != 0:
		return status.NotSupport
	case changedFlags&fixedFlags != 0 && !c.Can(attr.CapLinuxImmutable):
		return status.Perm
	case a.Flags&(attr.FlagProjInh|attr.FlagDirSync) != 0 && !n.IsDir():
		return status.NotSupport
	}
	return nil
}

// mayChown checks a new user and group. Without privilege an owner can only choose among the owner's own groups.
func mayChown(c *attr.Cred, n Inode, a *attr.Attr, valid attr.Valid) bool {
	switch {
	case !valid.Any(attr.ValidUID | attr.ValidGID), c.Checked(), c.Can(attr.CapChown):
		return true
	case c.UID != n.UID:
		return false
	case valid.Has(attr.ValidUID) && a.UID != n.UID:
		return false
	}
	return !valid.Has(attr.ValidGID) || a.GID == n.GID || c.MayBeInGroup(a.GID)
}

// immutableAllows refuses what a setattr would change of an inode that is immutable and stays so, beside its mode, owner,
// size and times: other flags, the project and set-id bits. To set the flags that it has already is allowed.
func immutableAllows(n Inode, a *attr.Attr, valid attr.Valid) error {
	setsFlags := valid.Has(attr.ValidFlags)
	if n.Flags&attr.FlagImmutable == 0 || (setsFlags && a.Flags&attr.FlagImmutable == 0) {
		return nil
	}
	changesProject := valid.Has(attr.ValidProjID) && a.ProjID != n.ProjID
	if valid.Has(attr.ValidKillSuid) || (setsFlags && a.Flags != n.Flags) || changesProject {
		return status.Perm
	}
	return nil
}

// mayTruncate checks a new size.
func mayTruncate(c *attr.Cred, n Inode, size uint64, r *Rights) error {
	switch {
	case n.IsDir():
		return status.IsDir
	case !n.IsFile():
		return status.Invalid
	case size > attr.SizeMax:
		return status.FileTooBig
	}
	if err := Permission(c, n, Write); err != nil && !r.WriteHandle {
		return err
	}
	if n.Flags&fixedFlags != 0 {
		return status.Perm
	}
	return r.TruncateErr
}

// maySetTimes checks a change of times. Explicit ones need the owner; "now" for both needs the owner or write permission.
func maySetTimes(c *attr.Cred, n Inode, valid attr.Valid, explicit, writeHandle bool) error {
	switch {
	case explicit:
		if !IsOwner(c, n) && !(valid.Any(attr.ValidSize|attr.ValidKillSuid) && !valid.Any(timesValid)) {
			return status.Perm
		}
	case valid.Has(nowValid):
		if n.Flags&attr.FlagImmutable != 0 {
			return status.Perm
		}
		if !IsOwner(c, n) && !writeHandle {
			return Permission(c, n, Write)
		}
	}
	return nil
}

// Chmod returns the mode that an inode gets from chmod(2): the set-gid bit stays only for a member of its group.
func Chmod(c *attr.Cred, a *attr.Attr, mode uint32) uint32 {
	mode &= attr.PermMask
	if !KeepsSgid(c, a.GID) {
		mode &^= attr.SetGID
	}
	return a.Type() | mode
}
