package coherence

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

func TestEachPathOfASnapshotsDirectoryHasItsOwnNode(t *testing.T) {
	const slot, depth = 254, 4
	n := Nodes{Root: fid.Root}
	dir := func(level int, slot fid.Slot) *attr.Attr {
		return &attr.Attr{FID: fid.FromIno(uint64(1 + level<<20)).InSlot(slot), Mode: attr.TypeDir}
	}
	seen := map[uint64]bool{}
	for top := range depth {
		list := dir(top, fid.SlotList).FID
		parent := n.Node(list)
		for level := top; level < depth; level++ {
			a := dir(level, slot)
			node := n.Child(parent, "name", a)
			if seen[node] || n.FID(node) != a.FID || IsBranch(node) != (top > 0) || n.Child(node, ".", a) != node {
				t.Errorf("from %d to %d: node %#x of %v", top, level, node, n.FID(node))
			}
			above, isTop := n.ListAbove(node)
			if isTop != (level == top) || (isTop && above != list) || (!isTop && n.Child(node, "..", dir(level-1, slot)) != parent) {
				t.Errorf("from %d to %d: the way back does not lead to %#x", top, level, parent)
			}
			seen[node], parent = true, node
		}
	}
	for name, a := range map[string]*attr.Attr{
		"a file":               {FID: dir(2, slot).FID, Mode: attr.TypeFile},
		"a large inode number": {FID: fid.FromIno(levelOne + 1).InSlot(slot), Mode: attr.TypeDir},
	} {
		if node := n.Child(dir(1, slot).FID.Ino()|branchMark, "name", a); node != a.FID.Ino() {
			t.Errorf("%s has the node %#x", name, node)
		}
	}
}
