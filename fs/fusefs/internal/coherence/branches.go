package coherence

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

// A snapshot's directory has a path through the .snapshots of each directory above it, but the kernel has one dentry for a
// directory's node. It would move that between the paths, and change what getcwd(3) and ".." mean for everyone below.
//
// So only the path through the .snapshots of the mount's root leads to the directory's usual node. Each other path is a
// branch, and leads to a node of its own, with the same inode number. Its level, the steps from .snapshots/NAME down to
// the directory, tells the branches apart:
//
//	bit 63  62  61 ... 54  53 ... 46  45 ... 0
//	    1   0   slot       level      the low bits of the inode number
//
// A directory whose level or inode number does not fit has its usual node.
//
// Invariant: the kernel gets no timeout for a branch node's attributes, its name, or the names in it. So a recall, which
// knows only the FID, has nothing to invalidate there.

const (
	branchMask = 3 << 62
	branchMark = 2 << 62
	levelOne   = 1 << 46
	levelMask  = 0xff * levelOne
)

// IsBranch reports whether a node is that of a snapshot's directory on a branch. The kernel may cache nothing of it.
func IsBranch(node uint64) bool { return node&branchMask == branchMark }

// inodeNumber is the inode number of any node but the root's.
func inodeNumber(node uint64) uint64 {
	if IsBranch(node) {
		return node &^ (branchMask | levelMask)
	}
	return node
}

// Child is the node of the inode a, to which a name in the directory with the node parent leads.
func (n Nodes) Child(parent uint64, name string, a *attr.Attr) uint64 {
	node := n.Node(a.FID)
	if !a.FID.IsAlias() || !a.IsDir() || a.FID.Slot() == fid.SlotList || node&levelMask != 0 {
		return node
	}
	dir, level := n.FID(parent), parent&levelMask
	switch {
	case dir.Slot() == fid.SlotList && dir.Live() != n.Root.Live():
		return node | branchMark
	case !IsBranch(parent):
		return node
	case name == ".":
		return parent
	case name == ".." && level > 0:
		return node | branchMark | (level - levelOne)
	case name != ".." && level < levelMask:
		return node | branchMark | (level + levelOne)
	}
	return node
}

// ListAbove returns the .snapshots that a node lies in, if it is the top of a snapshot or branch. The MDT knows only the
// parent that the directory had in the snapshot.
func (n Nodes) ListAbove(node uint64) (list fid.FID, isTop bool) {
	dir := n.FID(node)
	if !dir.IsAlias() || dir.Slot() == fid.SlotList || dir == n.Root {
		return list, false
	}
	return dir.InSlot(fid.SlotList), dir.Live() == n.Root.Live() || (IsBranch(node) && node&levelMask == 0)
}
