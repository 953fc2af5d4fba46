package client

import (
	"slices"
	"testing"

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
