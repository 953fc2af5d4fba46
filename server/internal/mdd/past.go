package mdd

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// This file keeps what was removed from granting privileges: the removal of a set-user-ID program may be a security update.

var (
	errPrivilegedPast = status.Errorf(status.Access,
		"mdt: a program with set-ID bits or capabilities does not run from a snapshot or the trash: copy it elsewhere")
	errPrivilegedRestore = status.Errorf(status.Perm,
		"it is a device, or has capabilities or the set-group-ID bit of another group: ask root to restore it")
)

// MayExecute refuses to run a file of a snapshot or of the trash with more rights than its caller has.
func MayExecute(n *record.Inode) error {
	isPast := n.FID.IsAlias() || n.InTrash()
	if isPast && (posix.RunsWithOtherIDs(n.Mode) || n.HasCapability()) {
		return errPrivilegedPast
	}
	return nil
}

// mayRevive refuses to take an inode out of the trash for an owner who could not make one like it.
func mayRevive(c *attr.Cred, n *record.Inode) error {
	foreignGroup := n.IsFile() && posix.RunsWithOtherGroup(n.Mode) && !c.InGroup(n.GID)
	if !c.Root() && (posix.IsDevice(n.Mode) || n.HasCapability() || foreignGroup) {
		return errPrivilegedRestore
	}
	return nil
}
