package posix

import (
	"encoding/binary"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
)

// Entry tags of an ACL: <linux/posix_acl.h>.
const (
	aclUserObj  = 0x01
	aclUser     = 0x02
	aclGroupObj = 0x04
	aclGroup    = 0x08
	aclMask     = 0x10
	aclOther    = 0x20

	aclVersion   = 2
	aclHeader    = 4
	aclEntrySize = 8
	aclNoID      = ^uint32(0)
	// aclEntriesMax bounds the entries of one ACL, so that it stays with the inode; ext4 on 4 KiB blocks holds fewer.
	aclEntriesMax = 500
)

// ACL is an access control list as the value of its extended attribute, little-endian:
//
//	0 4  version (2), then for each entry:
//	0 2  tag
//	2 2  permissions, 0 to 7
//	4 4  user or group, all ones where the tag has none
//
// An ACL that an inode holds has passed Check: entries stand in the order of their tags, the obj ones once each.
type ACL []byte

func (a ACL) count() int         { return max(0, len(a)-aclHeader) / aclEntrySize }
func (a ACL) entry(i int) []byte { return a[aclHeader+i*aclEntrySize:][:aclEntrySize] }
func (a ACL) tag(i int) uint16   { return binary.LittleEndian.Uint16(a.entry(i)) }
func (a ACL) perm(i int) uint32  { return uint32(binary.LittleEndian.Uint16(a.entry(i)[2:])) }
func (a ACL) id(i int) uint32    { return binary.LittleEndian.Uint32(a.entry(i)[4:]) }
func (a ACL) setPerm(i int, p uint32) {
	binary.LittleEndian.PutUint16(a.entry(i)[2:], uint16(p&7))
}

// ParseACL reads the value of an ACL attribute, as posix_acl_from_xattr of Linux does. An empty value, or one without entries, is the nil ACL,
// which removes. It checks the form only; MayACL checks the entries.
func ParseACL(v []byte) (ACL, error) {
	if len(v) == 0 {
		return nil, nil
	}
	if len(v) < aclHeader {
		return nil, status.Invalid
	}
	if binary.LittleEndian.Uint32(v) != aclVersion {
		return nil, status.NotSupport
	}
	if (len(v)-aclHeader)%aclEntrySize != 0 {
		return nil, status.Invalid
	}
	a := ACL(v)
	if a.count() == 0 {
		return nil, nil
	}
	if a.count() > aclEntriesMax {
		return nil, status.NoSpace
	}
	return a, nil
}

// Check refuses a list that is none: posix_acl_valid of Linux.
func (a ACL) Check() error {
	state, needMask := uint16(aclUserObj), false
	for i := range a.count() {
		tag := a.tag(i)
		next, ok := aclNext(state, tag)
		named := tag == aclUser || tag == aclGroup
		if a.perm(i) > 7 || !ok || (named && a.id(i) == aclNoID) {
			return status.Invalid
		}
		needMask = (needMask || named) && tag != aclMask
		state = next
	}
	if state != 0 || needMask {
		return status.Invalid
	}
	return nil
}

// aclNext is the automaton of posix_acl_valid: state is the tag that may come next, 0 when the ACL is whole.
func aclNext(state, tag uint16) (uint16, bool) {
	switch tag {
	case aclUserObj:
		return aclUser, state == aclUserObj
	case aclUser:
		return aclUser, state == aclUser
	case aclGroupObj:
		return aclGroup, state == aclUser
	case aclGroup:
		return aclGroup, state == aclGroup
	case aclMask:
		return aclOther, state == aclGroup
	case aclOther:
		return 0, state == aclOther || state == aclGroup
	}
	return 0, false
}

// Mode returns the permission bits that a stands for. minimal says that the bits express all of a.
func (a ACL) Mode() (bits uint32, minimal bool) {
	minimal = true
	for i := range a.count() {
		switch p := a.perm(i); a.tag(i) {
		case aclUserObj:
			bits |= p << 6
		case aclGroupObj:
			bits |= p << 3
		case aclOther:
			bits |= p
		case aclMask:
			bits = bits&^0o070 | p<<3
			minimal = false
		default:
			minimal = false
		}
	}
	return bits, minimal
}

// Chmod writes the permission bits of mode into a, as posix_acl_chmod does: the group bits go to the mask where there is
// one. a is changed in place.
func (a ACL) Chmod(mode uint32) {
	group := -1
	for i := range a.count() {
		switch a.tag(i) {
		case aclUserObj:
			a.setPerm(i, mode>>6)
		case aclGroupObj:
			if group < 0 {
				group = i
			}
		case aclMask:
			group = i
		case aclOther:
			a.setPerm(i, mode)
		}
	}
	if group >= 0 {
		a.setPerm(group, mode>>3)
	}
}

// Inherit turns a, a copy of a directory's default ACL, into a new inode's access ACL, as posix_acl_create_masq does. It returns the mode
// reduced to what both allow, and whether that mode expresses all of a.
func (a ACL) Inherit(mode uint32) (uint32, bool) {
	group, mask := -1, -1
	for i := range a.count() {
		switch a.tag(i) {
		case aclUserObj:
			a.setPerm(i, a.perm(i)&(mode>>6))
			mode &= a.perm(i)<<6 | ^uint32(0o700)
		case aclGroupObj:
			group = i
		case aclMask:
			mask = i
		case aclOther:
			a.setPerm(i, a.perm(i)&mode)
			mode &= a.perm(i) | ^uint32(0o007)
		}
	}
	if mask >= 0 {
		group = mask
	}
	if group >= 0 {
		a.setPerm(group, a.perm(group)&(mode>>3))
		mode &= a.perm(group)<<3 | ^uint32(0o070)
	}
	_, minimal := a.Mode()
	return mode, minimal
}

// allows checks want (Read, Write, Exec) as posix_acl_permission does, without regard to capabilities. owner and group are the inode's.
func (a ACL) allows(c *attr.Cred, owner, group, want uint32) bool {
	mask := uint32(7)
	for i := range a.count() {
		if a.tag(i) == aclMask {
			mask = a.perm(i)
		}
	}
	inGroup := false
	for i := range a.count() {
		p := a.perm(i)
		switch a.tag(i) {
		case aclUserObj:
			if owner == c.UID {
				return p&want == want
			}
		case aclUser:
			if a.id(i) == c.UID {
				return p&mask&want == want
			}
		case aclGroupObj, aclGroup:
			id := group
			if a.tag(i) == aclGroup {
				id = a.id(i)
			}
			if c.InGroup(id) {
				inGroup = true
				if p&want == want {
					return mask&want == want
				}
			}
		case aclOther:
			return !inGroup && p&want == want
		}
	}
	return false
}

// MapIDs replaces the user or group of each entry that names one by fn's result, in place. It stops at fn's first error.
func (a ACL) MapIDs(fn func(group bool, id uint32) (uint32, error)) error {
	for i := range a.count() {
		if tag := a.tag(i); tag == aclUser || tag == aclGroup {
			id, err := fn(tag == aclGroup, a.id(i))
			if err != nil {
				return err
			}
			binary.LittleEndian.PutUint32(a.entry(i)[4:], id)
		}
	}
	return nil
}
