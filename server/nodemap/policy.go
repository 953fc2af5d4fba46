package nodemap

import (
	"cmp"
	"math"
	"path"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/status"
)

// Kind is a kind of id.
type Kind uint8

// The kinds of ids.
const (
	UID Kind = iota
	GID
	Project
	kinds
)

// String is the kind as --idtype takes it.
func (k Kind) String() string { return [...]string{"uid", "gid", "projid"}[k] }

// Nobody is what ids are squashed to unless a nodemap says otherwise.
const Nobody = 65534

// Idmap makes Count ids of clients, from Client on, those from FS on.
type Idmap struct {
	Client uint32 `json:"c"`
	FS     uint32 `json:"f"`
	Count  uint32 `json:"n"`
}

// Policy is what the clients of a nodemap may do. The nil Policy, which all methods take, allows everything and changes no id.
type Policy struct {
	// Name is the nodemap's.
	Name string `json:"name"`
	// Admin leaves root root. Trusted leaves all other ids as they are.
	Admin   bool `json:"admin,omitempty"`
	Trusted bool `json:"trusted,omitempty"`
	// DenyUnknown refuses callers that would be squashed.
	DenyUnknown bool `json:"deny_unknown,omitempty"`
	ReadOnly    bool `json:"readonly,omitempty"`
	// Fileset is the folder that is the clients' root, absolute and clean; empty for the file system's.
	Fileset string `json:"fileset,omitempty"`
	// Unmapped are the kinds that map_mode leaves out.
	Unmapped [kinds]bool   `json:"unmapped"`
	Squash   [kinds]uint32 `json:"squash"`
	// Idmaps are in the order of clients' ids, back the same in that of the file system's.
	Idmaps [kinds][]Idmap `json:"idmaps"`
	back   [kinds][]Idmap
}

// Maps reports whether ids of a kind go through the idmaps.
func (p *Policy) Maps(k Kind) bool { return p != nil && !p.Trusted && !p.Unmapped[k] }

// MapsAny reports whether those of any kind do.
func (p *Policy) MapsAny() bool { return p.Maps(UID) || p.Maps(GID) || p.Maps(Project) }

// Squashes reports whether the clients' root is somebody else in the file system.
func (p *Policy) Squashes() bool {
	uid, _ := p.Caller(UID, 0)
	return uid != 0
}

// Fenced reports whether there is a fileset.
func (p *Policy) Fenced() bool { return p != nil && p.Fileset != "" }

// Frozen reports whether the clients may change nothing.
func (p *Policy) Frozen() bool { return p != nil && p.ReadOnly }

// Confined reports whether the clients may do less than root on the whole file system.
func (p *Policy) Confined() bool {
	return p != nil && (!p.Admin || p.ReadOnly || p.Fenced() || p.MapsAny())
}

// across looks an id up among the Client ids of a sorted list.
func across(list []Idmap, id uint32) (uint32, bool) {
	i, found := slices.BinarySearchFunc(list, id, func(m Idmap, id uint32) int { return cmp.Compare(m.Client, id) })
	if !found {
		i--
	}
	if i < 0 || id-list[i].Client >= list[i].Count {
		return 0, false
	}
	return list[i].FS + (id - list[i].Client), true
}

// ToFS gives the file system's id for one that a client names: a new owner, an entry of an ACL. 0 is 0 unless an idmap has it. An unknown one
// is the squashed id, and false.
func (p *Policy) ToFS(k Kind, id uint32) (uint32, bool) {
	if !p.Maps(k) {
		return id, true
	}
	if to, ok := across(p.Idmaps[k], id); ok || id == 0 {
		return to, true
	}
	return p.Squash[k], false
}

// ToClient is the opposite of ToFS.
func (p *Policy) ToClient(k Kind, id uint32) (uint32, bool) {
	if !p.Maps(k) {
		return id, true
	}
	if to, ok := across(p.back[k], id); ok {
		return to, true
	}
	if zero, _ := p.ToFS(k, 0); id == zero {
		return 0, true
	}
	return p.Squash[k], false
}

// Caller is ToFS for a uid or gid that a client acts as: 0 is squashed too, without Admin.
func (p *Policy) Caller(k Kind, id uint32) (uint32, bool) {
	to, ok := p.ToFS(k, id)
	if p != nil && to == 0 && !p.Admin {
		return p.Squash[k], false
	}
	return to, ok
}

// Cred makes a client's caller the file system's; false says that its uid is squashed. Supplementary groups that would be are left out; the others
// are appended to groups. Privileges and claims stay as far as the policy allows them: see limit.
func (p *Policy) Cred(c attr.Cred, groups []uint32) (_ attr.Cred, known bool) {
	for _, g := range c.Groups {
		if to, ok := p.Caller(GID, g); ok {
			groups = append(groups, to)
		}
	}
	c.Groups = groups
	c.GID, _ = p.Caller(GID, c.GID)
	root := c.UID == 0
	c.UID, known = p.Caller(UID, c.UID)
	p.limit(&c, known, root)
	return c, known
}

// ShowsAs reports whether what a client has cached under q is right under p.
func (p *Policy) ShowsAs(q *Policy) bool {
	if !p.Confined() || !q.Confined() {
		return p.Confined() == q.Confined()
	}
	for k := range kinds {
		if p.Maps(k) != q.Maps(k) || !slices.Equal(p.Idmaps[k], q.Idmaps[k]) {
			return false
		}
	}
	return p.Fileset == q.Fileset && p.Squash == q.Squash && p.Admin == q.Admin && p.DenyUnknown == q.DenyUnknown
}

// prepare checks the policy, and sorts its idmaps both ways.
func (p *Policy) prepare() error {
	if f := p.Fileset; f != "" && (f[0] != '/' || f == "/" || path.Clean(f) != f || len(f) > attr.SymlinkMax) {
		return invalid("the fileset %q is no folder's path from the root, such as /projects/a", f)
	}
	for k := range kinds {
		if s := p.Squash[k]; s == 0 && k != Project || s == math.MaxUint32 {
			return invalid("squash_%v cannot be %d; to leave root root, set admin to 1", k, s)
		}
		p.back[k] = nil
		for _, m := range p.Idmaps[k] {
			if m.FS == 0 {
				return invalid("no %v can be mapped to 0; to leave root root, set admin to 1", k)
			}
			if m.Count == 0 || m.Count > math.MaxUint32-max(m.Client, m.FS) {
				return invalid("an idmap has ids up to %d, and one at least", uint32(math.MaxUint32-1))
			}
			p.back[k] = append(p.back[k], Idmap{m.FS, m.Client, m.Count})
		}
		for side, list := range [...][]Idmap{p.Idmaps[k], p.back[k]} {
			slices.SortFunc(list, func(a, b Idmap) int { return cmp.Compare(a.Client, b.Client) })
			for i := 1; i < len(list); i++ {
				if list[i].Client-list[i-1].Client < list[i-1].Count {
					return invalid("%v %d of the %s is in an idmap of %s already: delete that one first", k, list[i].Client,
						[...]string{"clients", "file system"}[side], p.Name)
				}
			}
		}
	}
	return nil
}

func invalid(format string, args ...any) error { return status.Errorf(status.Invalid, format, args...) }
