package nodemap

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
)

func TestClaimsStayWithinThePolicy(t *testing.T) {
	squash := [kinds]uint32{Nobody, Nobody, Nobody}
	ids := [kinds][]Idmap{UID: {{500, 9500, 100}}, GID: {{500, 9500, 100}}}
	for _, c := range []struct {
		name          string
		policy        Policy
		uid           uint32
		caps, checked bool
		// in and out are groups of the file system that a caller with unknown groups is, and is not, taken to be in.
		in, out []uint32
	}{
		{name: "root is root", policy: Policy{Admin: true, Trusted: true}, uid: 500, caps: true, checked: true},
		{name: "root is squashed", policy: Policy{Trusted: true}, uid: 500, in: []uint32{7, 9500}, out: []uint32{0}},
		{name: "squashed root itself", policy: Policy{Trusted: true}, out: []uint32{0, 7}},
		{name: "mapped", policy: Policy{Idmaps: ids}, uid: 500, in: []uint32{9599}, out: []uint32{0, 500, 9600}},
		{name: "mapped, root is root", policy: Policy{Admin: true, Idmaps: ids}, uid: 500, caps: true, in: []uint32{0, 9599}, out: []uint32{500}},
		{name: "an unknown user", policy: Policy{Admin: true, Idmaps: ids}, uid: 7, out: []uint32{0, 9599}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.policy.Squash = squash
			if err := c.policy.prepare(); err != nil {
				t.Fatal(err)
			}
			got, _ := c.policy.Cred(attr.Cred{UID: c.uid, GID: 501, Caps: ^attr.Caps(0), Claims: ^attr.Claims(0)}, nil)
			if got.Can(attr.CapsAll) != c.caps || got.Checked() != c.checked {
				t.Errorf("capabilities %#x, claims %#x", got.Caps, got.Claims)
			}
			for want, groups := range map[bool][]uint32{true: c.in, false: c.out} {
				for _, g := range groups {
					if got.MayBeInGroup(g) != want {
						t.Errorf("taken to be in group %d: %v", g, !want)
					}
				}
			}
		})
	}
}
