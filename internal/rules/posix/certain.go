package posix

import "github.com/strakefs/strake/fs/attr"

// This file lets a client predict the MDT's decision. A client knows no ACL, and an untrusted one does not know for whom
// the MDT takes its callers.

// A Rule is one of this package's checks, such as MaySearch.
type Rule func(c *attr.Cred, n Inode) error

// Certain reports whether the MDT is certain to permit what a rule checks. a is nil if the inode's attributes are not known.
// False is no refusal: the MDT has to be asked.
func Certain(caller *attr.Cred, a *attr.Attr, trusted bool, rule Rule) bool {
	c, n := worstCase(caller, a, trusted)
	return rule(&c, Inode{Attr: &n}) == nil
}

// CertainToOpen is Certain for MayOpen with these flags.
func CertainToOpen(caller *attr.Cred, a *attr.Attr, trusted bool, flags uint32) bool {
	if flags&ONoatime != 0 && caller.UID == 0 && !trusted { // That is for the owner, and a squashed root does not own root's files.
		return false
	}
	c, n := worstCase(caller, a, trusted)
	return MayOpen(&c, Inode{Attr: &n}, flags) == nil
}

// worstCase returns a caller and an inode with no more rights than the MDT may find.
func worstCase(caller *attr.Cred, a *attr.Attr, trusted bool) (attr.Cred, attr.Attr) {
	c := *caller
	c.Uncheck()
	n := attr.Attr{Mode: attr.TypeDir, UID: c.UID + 1}
	if a != nil {
		n = *a
	}
	isOwner := c.UID == n.UID && (trusted || c.UID != 0) // An MDT that squashes root takes it for somebody else.
	switch {
	case isOwner: // Neither an ACL nor a group counts for the owner.
	case n.HasACL:
		n.Mode &^= 0o777
	case !trusted:
		n.Mode = n.Mode&^0o777 | commonBits(n.Mode)*0o111
	}
	n.HasACL = false
	if !trusted {
		c.SetCaps(attr.CapsAll, false)
	}
	return c, n
}

// commonBits are the permissions that a mode gives to owner, group and others alike, as one octal digit.
func commonBits(mode uint32) uint32 { return mode >> 6 & (mode >> 3) & mode & 7 }

// MayReadXattr returns the rule for reading an extended attribute.
func MayReadXattr(name string) Rule {
	return func(c *attr.Cred, n Inode) error {
		class, err := ClassOf([]byte(name))
		if err != nil {
			return err
		}
		return MayXattr(c, n, class, Read)
	}
}
