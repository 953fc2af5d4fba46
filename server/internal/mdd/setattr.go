package mdd

import (
	"cmp"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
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
	return c.Can(attr.CapsQuota) || r.ProjectGID == ProjectsOfAll || r.ProjectGID > 0 && c.InGroup(uint32(r.ProjectGID))
}

// MaySetAttr checks a change of the attributes in valid to those of a: may_setattr and setattr_prepare of Linux, and what open and truncate
// check before them. It may withdraw the kernel's check from c.
func (t *Txn) MaySetAttr(c *attr.Cred, n *record.Inode, a *attr.Attr, valid attr.Valid, r *Rights) error {
	if valid.Any(ownerRules) {
		record.UncheckFormerOwner(c, n)
	}
	explicit := valid.Any(timesValid) || valid.Any(nowValid) && !valid.Has(nowValid)
	if valid.Has(attr.ValidSize) {
		if err := t.mayTruncate(c, n, a.Size, r); err != nil {
			return err
		}
	}
	if valid.Has(attr.ValidKillSuid) && !valid.Any(ownChecks) && !record.IsOwner(c, n) && !r.Writer {
		if err := record.Permission(c, n, record.Write); err != nil {
			return err // Whoever cannot write cannot clear set-uid either.
		}
	}
	if err := immutableAllows(n, a, valid); err != nil {
		return err
	}
	const fixed = attr.FlagAppend | attr.FlagImmutable
	if valid.Any(attr.ValidMode|attr.ValidUID|attr.ValidGID) || explicit {
		if n.Flags&fixed != 0 {
			return status.Perm
		}
	}
	if valid.Any(attr.ValidFlags|attr.ValidProjID) && !record.IsOwner(c, n) {
		return status.Perm
	}
	if (valid.Has(attr.ValidProjID) && a.ProjID != n.ProjID || valid.Has(attr.ValidFlags) && (a.Flags^n.Flags)&attr.FlagProjInh != 0) && !r.mayProject(c) {
		return status.Perm
	}
	if valid.Has(attr.ValidFlags) {
		if a.Flags&^flagsKept != 0 {
			return status.NotSupport
		}
		if (a.Flags^n.Flags)&fixed != 0 && !c.Can(attr.CapLinuxImmutable) {
			return status.Perm
		}
		if a.Flags&(attr.FlagProjInh|attr.FlagDirSync) != 0 && !n.IsDir() {
			return status.NotSupport
		}
	}
	chowns := c.Checked() || c.Can(attr.CapChown)
	if valid.Has(attr.ValidUID) && !chowns && (c.UID != n.UID || a.UID != n.UID) {
		return status.Perm
	}
	if valid.Has(attr.ValidGID) && !chowns && (c.UID != n.UID || a.GID != n.GID && !c.MayBeInGroup(a.GID)) {
		return status.Perm
	}
	if valid.Has(attr.ValidMode) && !record.IsOwner(c, n) {
		return status.Perm
	}
	return maySetTimes(c, n, valid, explicit, r.WriteHandle)
}

// immutableAllows refuses what a setattr would change of an inode that is immutable and stays so, beside its mode, owner, size and times: other flags,
// the project and set-id bits. To set the flags that it has already is allowed.
func immutableAllows(n *record.Inode, a *attr.Attr, valid attr.Valid) error {
	if n.Flags&attr.FlagImmutable == 0 || valid.Has(attr.ValidFlags) && a.Flags&attr.FlagImmutable == 0 {
		return nil
	}
	if valid.Has(attr.ValidKillSuid) || valid.Has(attr.ValidFlags) && a.Flags != n.Flags || valid.Has(attr.ValidProjID) && a.ProjID != n.ProjID {
		return status.Perm
	}
	return nil
}

// mayTruncate checks a new size.
func (t *Txn) mayTruncate(c *attr.Cred, n *record.Inode, size uint64, r *Rights) error {
	switch {
	case n.IsDir():
		return status.IsDir
	case !n.IsFile():
		return status.Invalid
	case size > attr.SizeMax:
		return status.FileTooBig
	}
	if err := record.Permission(c, n, record.Write); err != nil && !r.WriteHandle {
		return err
	}
	if n.Flags&(attr.FlagAppend|attr.FlagImmutable) != 0 {
		return status.Perm
	}
	if err := cmp.Or(r.TruncateErr, n.DecodeLayout(&t.tmpl)); err != nil {
		return err
	}
	if most := t.tmpl.MaxSize(); size > most {
		return status.Errorf(status.FileTooBig, "mdt: the layout of %v ends at %d", n.FID, most)
	}
	return nil
}

// maySetTimes checks a change of times. Explicit ones need the owner; "now" for both needs the owner or write permission.
func maySetTimes(c *attr.Cred, n *record.Inode, valid attr.Valid, explicit, writeHandle bool) error {
	switch {
	case explicit:
		if !record.IsOwner(c, n) && !(valid.Any(attr.ValidSize|attr.ValidKillSuid) && !valid.Any(timesValid)) {
			return status.Perm
		}
	case valid.Has(nowValid):
		if n.Flags&attr.FlagImmutable != 0 {
			return status.Perm
		}
		if !record.IsOwner(c, n) && !writeHandle {
			return record.Permission(c, n, record.Write)
		}
	}
	return nil
}

// SetAttr changes the attributes in valid to those of a and stores n. A new owner is charged, and logged for the file's objects. A new size is
// only noted: the client cuts the objects.
// Precondition: MaySetAttr has allowed it.
func (t *Txn) SetAttr(n *record.Inode, a *attr.Attr, valid attr.Valid) error {
	owns := n.UID != a.UID && valid.Has(attr.ValidUID) || n.GID != a.GID && valid.Has(attr.ValidGID) ||
		n.ProjID != a.ProjID && valid.Has(attr.ValidProjID)
	was := t.Charges.Accounts(n)
	if valid.Any(attr.ValidUID | attr.ValidGID) {
		t.chownKills(n)
	}
	if valid.Has(attr.ValidUID) {
		n.UID = a.UID
	}
	if valid.Has(attr.ValidGID) {
		n.GID = a.GID
	}
	if valid.Has(attr.ValidProjID) {
		n.ProjID = a.ProjID
	}
	if err := t.Charges.chown(was, n, t.limits()); err != nil {
		return err
	}
	if valid.Has(attr.ValidFlags) {
		n.Flags = a.Flags
	}
	if valid.Has(attr.ValidMode) {
		t.chmod(n, a.Mode)
	}
	if valid.Has(attr.ValidKillSuid) && !valid.Any(attr.ValidUID|attr.ValidGID) { // chownKills has decided by the former group.
		record.KillSuid(t.Cred, n)
		t.dropCapability(n)
	}
	t.Touch(n)
	if valid.Has(attr.ValidSize) {
		t.truncate(n, a.Size)
	}
	t.setTimes(n, a, valid)
	if owns && n.IsFile() && len(n.Layout) > 0 {
		if err := n.DecodeLayout(&t.tmpl); err != nil {
			return err
		}
		n.State |= record.StateChowned
		t.ChownObjects(n, &t.tmpl)
	}
	t.Put(n)
	t.Log(setattrType(valid), n.FID)
	return nil
}

// chownKills clears set-uid, set-gid and capabilities of what is no directory, whoever changes the owner.
func (t *Txn) chownKills(n *record.Inode) {
	if n.IsDir() {
		return
	}
	if record.DropSgid(t.Cred, n) {
		n.Mode &^= attr.SetGID
	}
	n.Mode &^= attr.SetUID
	t.dropCapability(n)
}

// chmod sets the permission bits, in the access ACL too. A caller outside the group cannot set set-gid.
func (t *Txn) chmod(n *record.Inode, mode uint32) {
	mode &= attr.PermMask
	if !record.KeepsSgid(t.Cred, n.GID) {
		mode &^= attr.SetGID
	}
	n.Mode = n.Mode&attr.TypeMask | mode
	if n.HasACL {
		access := record.ACL(t.Env.Copy(n.ACL))
		access.Chmod(mode)
		n.ACL = access
	}
}

// setTimes moves the times. Every explicit change opens a new setattr generation, so that no report of writes before it
// moves mtime.
func (t *Txn) setTimes(n *record.Inode, a *attr.Attr, valid attr.Valid) {
	switch {
	case valid.Has(attr.ValidAtime):
		n.Atime = a.Atime
	case valid.Has(attr.ValidAtimeNow):
		n.Atime = t.Now
	}
	switch {
	case valid.Has(attr.ValidMtime):
		n.Mtime = a.Mtime
	case valid.Has(attr.ValidMtimeNow):
		n.Mtime = t.Now
	default:
		return
	}
	if !n.IsFile() {
		return
	}
	if !valid.Has(attr.ValidSize) {
		n.SetattrGen++
	}
	n.State |= record.StateMtimeSet
}

// truncate sets the size that the client is going to cut the objects to. The size is not valid until the client reports.
func (t *Txn) truncate(n *record.Inode, size uint64) {
	n.Size, n.SizeValid = size, false
	n.SetattrGen++
	n.State |= record.StateWritten
	n.State &^= record.StateMtimeSet
	n.Mtime = t.Now
	t.Touch(n)
	record.KillSuid(t.Cred, n)
	t.dropCapability(n)
}

// OpenForWrite stores what an open for writing, or with O_TRUNC, changes in a file, if anything.
func (t *Txn) OpenForWrite(n *record.Inode, truncate bool) {
	dirty := n.SizeValid || n.State&record.StateWritten == 0 || t.Replay // An open is replayed only if its first run stored something.
	n.SizeValid = false
	n.State |= record.StateWritten
	if truncate {
		t.truncate(n, 0)
		t.Log(changelog.Truncate, n.FID)
		dirty = true
	}
	if dirty {
		t.Put(n)
	}
}
