package metacache

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
)

// renamingKernel records what is dropped. overtake, if not nil, runs before the first drop has its effect.
type renamingKernel struct {
	Kernel
	overtake func()
	events   []string
}

func (k *renamingKernel) DropEntries(_ fid.FID, names []Entry, _ bool) {
	if fn := k.overtake; fn != nil {
		k.overtake = nil
		fn()
	}
	k.events = append(k.events, names[0].Name)
}

// The old name must be dropped before the rename's reply, or the new one after it.
func TestRenameCarriesNoNameAwayFromItsRecall(t *testing.T) {
	for title, tt := range map[string]struct {
		nlink     uint32
		overtakes bool
		want      []string
	}{
		"a later recall":     {1, false, []string{"reply", there.name}},
		"hard links":         {2, false, []string{here.name, "reply", there.name}},
		"a recall under way": {1, true, []string{here.name, "reply", here.name}},
	} {
		c, k := newCache(), &renamingKernel{}
		c.SetKernel(k)
		out := mdc.Renamed{Moved: attr.Attr{FID: one, Mode: attr.TypeFile, Nlink: tt.nlink}}
		from, to := c.inodes.hide(here), c.inodes.hide(there)
		c.keep(&Request{at: c.changes.now()}, lookedUp(one), false, here) // while the rename is at the MDT
		if cached, _ := c.Allow(&out.Moved, here.parent, here.name); !cached {
			t.Fatal("the kernel may not cache the name")
		}
		finish := func() {
			c.Renamed(from, to, &out, false)
			k.events = append(k.events, "reply")
		}
		if tt.overtakes {
			k.overtake = finish
		} else {
			finish()
		}
		c.Revoke(one, Wanted, true)
		if !slices.Equal(k.events, tt.want) || len(c.kernel.recalled.inodes) > 0 {
			t.Errorf("%s: %q, want %q; still being recalled: %v", title, k.events, tt.want, c.kernel.recalled.inodes)
		}
	}
}
