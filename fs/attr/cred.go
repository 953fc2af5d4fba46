package attr

import "slices"

// GroupsMax bounds the supplementary groups of one caller: NGROUPS_MAX of Linux.
const GroupsMax = 65536

// Cred is who asks: the file system ids of the calling thread, its supplementary groups, its umask and its privileges.
type Cred struct {
	UID    uint32
	GID    uint32
	Groups []uint32
	Umask  uint32
	// Caps counts only with ClaimCaps: ask Can.
	Caps   Caps
	Claims Claims
	// Victims are the numbers of the inodes whose owner the kernel has checked: the one that is changed, or those that the names of an unlink or a
	// rename led to; 0 for none. Owners are the owners that it had cached of them.
	Victims [2]uint64
	Owners  [2]Ownership
	// Possible is the groups that a caller with unknown groups may be taken to be in; nil for none. A nodemap sets it, and it is never sent.
	Possible GroupSet
}

// InGroup reports whether gid is the caller's group or one of its supplementary groups.
func (c *Cred) InGroup(gid uint32) bool { return c.GID == gid || slices.Contains(c.Groups, gid) }

// Root reports whether the caller may administer the file system: whether it holds CAP_SYS_ADMIN.
func (c *Cred) Root() bool { return c.Can(CapSysAdmin) }
