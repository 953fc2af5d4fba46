package posix

import (
	"bytes"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
)

// XattrClass says which rules an attribute's name is under.
type XattrClass int

// The classes of names.
const (
	classNone XattrClass = iota
	ClassUser
	ClassTrusted
	ClassSecurity
	ClassACL
	ClassDefaultACL
)

// IsACL reports whether the attribute is one of the two ACLs.
func (k XattrClass) IsACL() bool { return k == ClassACL || k == ClassDefaultACL }

var prefixes = [...]struct {
	prefix string
	class  XattrClass
}{{attr.XattrUser, ClassUser}, {attr.XattrTrusted, ClassTrusted}, {attr.XattrSecurity, ClassSecurity}}

// ClassOf finds the rules of a name: NotSupport for a namespace that is not kept, Invalid for a bare prefix, Range for a
// name that is too long or empty.
func ClassOf(name []byte) (XattrClass, error) {
	if len(name) == 0 || len(name) > attr.XattrNameMax {
		return classNone, status.Range
	}
	if bytes.IndexByte(name, 0) >= 0 {
		return classNone, status.Invalid
	}
	switch string(name) {
	case attr.XattrACLAccess:
		return ClassACL, nil
	case attr.XattrACLDefault:
		return ClassDefaultACL, nil
	}
	for _, p := range prefixes {
		if len(name) >= len(p.prefix) && string(name[:len(p.prefix)]) == p.prefix {
			if len(name) == len(p.prefix) {
				return classNone, status.Invalid
			}
			return p.class, nil
		}
	}
	return classNone, status.NotSupport
}

// MayXattr is xattr_permission of Linux, and cap_inode_setxattr for security attributes.
func MayXattr(c *attr.Cred, n Inode, k XattrClass, want uint32) error {
	writing := want&Write != 0
	if writing && n.Flags&(attr.FlagImmutable|attr.FlagAppend) != 0 {
		return status.Perm
	}
	refused := error(status.NoData)
	if writing {
		refused = status.Perm
	}
	switch k {
	case ClassTrusted:
		if !c.Checked() && !c.Root() {
			return refused
		}
	case ClassSecurity:
		if writing && !c.Checked() && !c.Can(attr.CapSysAdmin|attr.CapSetfcap) {
			return status.Perm
		}
	case ClassUser:
		if !n.IsFile() && !n.IsDir() {
			return refused
		}
		if n.IsDir() && n.Mode&attr.Sticky != 0 && writing && !IsOwner(c, n) {
			return status.Perm
		}
		return Permission(c, n, want)
	case ClassACL, ClassDefaultACL:
		if n.Type() == attr.TypeLink && !writing {
			return status.NotSupport
		}
	}
	return nil
}

// MayACL checks a new ACL: set_posix_acl of Linux. a is nil for a removal.
func MayACL(c *attr.Cred, n Inode, a ACL, k XattrClass) error {
	if n.Type() == attr.TypeLink {
		return status.NotSupport
	}
	if k == ClassDefaultACL && !n.IsDir() {
		if a == nil {
			return nil
		}
		return status.Access
	}
	UncheckFormerOwner(c, n)
	if !IsOwner(c, n) {
		return status.Perm
	}
	if a == nil {
		return nil
	}
	return a.Check()
}
