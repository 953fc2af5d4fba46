package attr

// Caps is a set of Linux capabilities that a caller holds in the initial user namespace. Bit n is capability number n of capabilities(7).
type Caps uint64

// The capabilities that a file system looks at.
const (
	CapChown          Caps = 1 << 0
	CapDACOverride    Caps = 1 << 1
	CapDACReadSearch  Caps = 1 << 2
	CapFowner         Caps = 1 << 3
	CapFsetid         Caps = 1 << 4
	CapLinuxImmutable Caps = 1 << 9
	CapSysAdmin       Caps = 1 << 21
	CapSysResource    Caps = 1 << 24
	CapMknod          Caps = 1 << 27
	CapSetfcap        Caps = 1 << 31

	// CapsAll is every capability named above.
	CapsAll = CapChown | CapDACOverride | CapDACReadSearch | CapFowner | CapFsetid | CapLinuxImmutable | CapSysAdmin | CapSysResource |
		CapMknod | CapSetfcap
	// CapsQuota are the capabilities of which each exempts from quota. CAP_SYS_ADMIN is among them because its holder can lift any limit, and
	// because many virtual machines and containers withhold CAP_SYS_RESOURCE from root.
	CapsQuota = CapSysResource | CapSysAdmin
)

// Claims is what a client states about a caller and its request, beside the ids. The MDT drops the claims that the client's nodemap does not allow.
type Claims uint32

const (
	// ClaimCaps says that Cred.Caps is meant. Without it user 0 has every capability and other users have none.
	ClaimCaps Claims = 1 << iota
	// ClaimChecked says that the client's kernel has permitted this request. The kernel knows what a FUSE request does not carry: groups,
	// capabilities, user namespaces and the id mapping of the mount.
	ClaimChecked
	// ClaimACL says that the kernel's check includes POSIX ACLs. Without it ClaimChecked does not count for an inode that has one.
	ClaimACL
	// ClaimSetGID says that the kernel has found the caller entitled to keep a set-gid bit.
	ClaimSetGID
	// ClaimGroupsUnknown says that the client cannot see the caller's supplementary groups.
	ClaimGroupsUnknown
)

// Has reports whether all claims of w are made.
func (c Claims) Has(w Claims) bool { return c&w == w }

// GroupSet is a set of groups.
type GroupSet interface {
	// HasGroup reports whether the set contains gid.
	HasGroup(gid uint32) bool
}

// Can reports whether the caller holds at least one of the capabilities.
func (c *Cred) Can(oneOf Caps) bool { return c.held()&oneOf != 0 }

func (c *Cred) held() Caps {
	switch {
	case c.Claims.Has(ClaimCaps):
		return c.Caps
	case c.UID == 0:
		return CapsAll
	}
	return 0
}

// SetCaps gives the caller these capabilities or takes them away, and leaves the others as they are.
func (c *Cred) SetCaps(caps Caps, held bool) {
	c.Caps = c.held() &^ caps
	if held {
		c.Caps |= caps
	}
	c.Claims |= ClaimCaps
}

// Checked reports whether the client's kernel has permitted the request.
func (c *Cred) Checked() bool { return c.Claims.Has(ClaimChecked) }

// Ownership is an inode's user in the upper 32 bits and its group in the lower.
type Ownership uint64

// OwnedBy is the Ownership of a user and a group.
func OwnedBy(uid, gid uint32) Ownership { return Ownership(uid)<<32 | Ownership(gid) }

// CheckedOwner reports whether the client's kernel has permitted the request with a's present owner and group. The kernel does not refresh them before
// it applies a rule for owners, so another client may have changed them.
func (c *Cred) CheckedOwner(a *Attr) bool {
	for i, ino := range c.Victims {
		if ino == a.FID.Ino() && c.Owners[i] == OwnedBy(a.UID, a.GID) {
			return c.Checked()
		}
	}
	return false
}

// Uncheck withdraws all that rests on the kernel's check. It is for a request, or a part of one, that the kernel has not judged.
func (c *Cred) Uncheck() {
	c.Claims &^= ClaimChecked | ClaimSetGID
	c.Possible = nil
}

// MayBeInGroup reports whether the caller is in a group, or may be taken to be because its groups are unknown and the kernel has permitted the request.
func (c *Cred) MayBeInGroup(gid uint32) bool {
	return c.InGroup(gid) || (c.Possible != nil && c.Possible.HasGroup(gid))
}
