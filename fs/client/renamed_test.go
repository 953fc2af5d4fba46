package client

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

// renamingKernel finishes a rename while the old name is being dropped.
type renamingKernel struct {
	Kernel
	c       *Client
	dropped []string
}

func (k *renamingKernel) DropEntries(child fid.FID, names []Entry, _ bool) {
	if k.dropped = append(k.dropped, names[0].Name); names[0].Name == "old" {
		k.c.moves.note(child, name{1, "new"})
	}
}

func TestRecallFollowsARename(t *testing.T) {
	k := &renamingKernel{c: &Client{}}
	k.c.kernel.Store(&kernelRef{k})
	k.c.renames.Add(1)
	k.c.takeBack(fid.FID{Seq: fid.SeqFirst, OID: 1}, belief{told: toldEntry, names: []link{{entry: name{1, "old"}}}})
	if want := []string{"old", "new"}; !slices.Equal(k.dropped, want) {
		t.Errorf("dropped %q, want %q", k.dropped, want)
	}
}

// The name is looked up while the rename is at the MDT, so the rename has found no node before its request.
func TestRenameLosesTrackOfNoCachedName(t *testing.T) {
	for nlink, want := range map[uint32][]string{1: {there.name}, 2: {here.name, there.name}} {
		c := believer()
		k, a := &renamingKernel{c: c}, &attr.Attr{FID: one, Mode: attr.TypeFile, Nlink: nlink}
		c.kernel.Store(&kernelRef{k})
		h := c.nodes.hide(here)
		c.keep(&asked{at: c.changes.now()}, lookedUp(one), false, here)
		if !c.Tell(a, here.parent, here.name).Entry {
			t.Fatal("the kernel may not cache the name")
		}
		c.move(c.prepareMove(h, here, a), one, here, there)
		if c.revoke(c.nodes.find(one.Ino()), wanted, true); !slices.Equal(k.dropped, want) {
			t.Errorf("%d links: dropped %q, want %q", nlink, k.dropped, want)
		}
	}
}
