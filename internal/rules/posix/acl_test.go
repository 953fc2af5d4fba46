package posix

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/strakefs/strake/fs/attr"
)

// FuzzACL: what passes the checks can be worked with, and its mode survives chmod and inheritance.
func FuzzACL(f *testing.F) {
	for _, a := range testACLs() {
		f.Add(a, uint32(0o754))
	}
	f.Fuzz(func(t *testing.T, b []byte, mode uint32) {
		a, err := ParseACL(b)
		if err != nil || a == nil || a.Check() != nil {
			return
		}
		mode &= 0o777
		c := attr.Cred{UID: 1000, GID: 1000, Groups: []uint32{1, 2}}
		a.allows(&c, 1000, 5, 7)
		a = bytes.Clone(a)
		a.Chmod(mode)
		if got, _ := a.Mode(); got != mode {
			t.Fatalf("mode %o after chmod %o of %x", got, mode, a)
		}
		got, _ := a.Inherit(0o700)
		if got&^0o700 != 0 || a.Check() != nil {
			t.Fatalf("inherited %o, %x", got, a)
		}
	})
}

func testACL(entries ...[3]uint32) []byte {
	b := binary.LittleEndian.AppendUint32(nil, aclVersion)
	for _, e := range entries {
		b = binary.LittleEndian.AppendUint16(b, uint16(e[0]))
		b = binary.LittleEndian.AppendUint16(b, uint16(e[1]))
		b = binary.LittleEndian.AppendUint32(b, e[2])
	}
	return b
}

func testACLs() [][]byte {
	no := aclNoID
	return [][]byte{
		testACL([3]uint32{aclUserObj, 7, no}, [3]uint32{aclGroupObj, 5, no}, [3]uint32{aclOther, 1, no}),
		testACL([3]uint32{aclUserObj, 6, no}, [3]uint32{aclUser, 7, 1001}, [3]uint32{aclGroupObj, 4, no}, [3]uint32{aclMask, 6, no}, [3]uint32{aclOther, 0, no}),
		testACL([3]uint32{aclUserObj, 7, no}, [3]uint32{aclUser, 7, 1000}, [3]uint32{aclGroupObj, 7, no}, [3]uint32{aclGroup, 3, 2000}, [3]uint32{aclMask, 7, no}, [3]uint32{aclOther, 5, no}),
		testACL([3]uint32{aclUserObj, 7, no}, [3]uint32{aclGroupObj, 7, no}, [3]uint32{aclMask, 1, no}, [3]uint32{aclOther, 7, no}),
		testACL([3]uint32{aclUserObj, 7, no}, [3]uint32{aclUser, 7, 1000}, [3]uint32{aclGroupObj, 7, no}, [3]uint32{aclMask, 0, no}, [3]uint32{aclOther, 4, no}),
		testACL([3]uint32{aclUserObj, 7, no}, [3]uint32{aclUser, 7, 1000}, [3]uint32{aclGroupObj, 7, no}, [3]uint32{aclOther, 5, no}), // no mask
		testACL([3]uint32{aclUserObj, 9, no}, [3]uint32{aclGroupObj, 7, no}, [3]uint32{aclOther, 5, no}),
		testACL([3]uint32{aclGroupObj, 7, no}, [3]uint32{aclUserObj, 7, no}, [3]uint32{aclOther, 5, no}),
		{2, 0, 0}, {1, 0, 0, 0}, {2, 0, 0, 0}, {},
	}
}
