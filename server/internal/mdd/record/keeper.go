package record

import (
	"encoding/binary"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
)

// DataID names a file's objects for as long as they live, in whichever inode. It is the FID of the file that has had them
// first. A swap of layouts exchanges the data IDs while there are snapshots, so that those find their objects.
func (n *Inode) DataID() fid.FID {
	if len(n.dataID) == 0 {
		return n.FID.Live()
	}
	id, _ := fid.FromKey(n.dataID) // Decode has checked its length.
	return id
}

// SetDataID sets the data ID, in e's memory.
func (n *Inode) SetDataID(e *env.Env, id fid.FID) {
	n.dataID = nil
	if id != n.FID {
		n.dataID = id.AppendKey(e.Alloc(fid.KeySize)[:0])
	}
}

// Kept is what a keeper knows of itself. A keeper is the inode of a removed or emptied file whose objects a snapshot still needs.
// It has no name, belongs to root, and has nothing but the layout. Its section is big-endian:
//
//	0  4  epoch
//	4  8  bytes
type Kept struct {
	// Epoch is that of the removal, and Bytes the space of all copies.
	Epoch fid.Epoch
	Bytes int64
}

const keptSize = 12

// IsKeeper reports whether n is a keeper.
func (n *Inode) IsKeeper() bool { return len(n.kept) > 0 }

// Kept reads the section of a keeper.
func (n *Inode) Kept() Kept {
	return Kept{Epoch: fid.Epoch(binary.BigEndian.Uint32(n.kept)), Bytes: int64(binary.BigEndian.Uint64(n.kept[4:]))}
}

// Keeper returns the keeper that takes the place of file n, in e's memory.
func (n *Inode) Keeper(e *env.Env, k Kept) Inode {
	keeper := Inode{State: StateWritten | StateChowned, Own: n.Own, Content: n.Content, Layout: n.Layout, dataID: n.dataID}
	keeper.FID = n.FID
	keeper.Mode = n.Type()
	keeper.Size = n.Size
	keeper.Blocks = n.Blocks
	keeper.Mtime = n.Mtime
	keeper.Ctime = n.Ctime
	keeper.Btime = n.Btime
	keeper.kept = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(e.Alloc(keptSize)[:0], uint32(k.Epoch)), uint64(k.Bytes))
	return keeper
}
