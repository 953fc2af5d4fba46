package client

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
		c, k := believer(), &renamingKernel{}
		c.kernel.Store(&kernelRef{k})
		out := mdc.Renamed{Moved: attr.Attr{FID: one, Mode: attr.TypeFile, Nlink: tt.nlink}}
		from, to := c.hideEnd(folder, here.name), c.hideEnd(folder, there.name)
		c.keep(&asked{at: c.changes.now()}, lookedUp(one), false, here) // while the rename is at the MDT
		if !c.Tell(&out.Moved, here.parent, here.name).Entry {
			t.Fatal("the kernel may not cache the name")
		}
		finish := func() {
			c.moveNames(from, to, &out, false)
			k.events = append(k.events, "reply")
		}
		if tt.overtakes {
			k.overtake = finish
		} else {
			finish()
		}
		if c.revoke(c.nodes.find(one.Ino()), wanted, true); !slices.Equal(k.events, tt.want) || len(c.recalled.inodes) > 0 {
			t.Errorf("%s: %q, want %q; still being recalled: %v", title, k.events, tt.want, c.recalled.inodes)
		}
	}
}
