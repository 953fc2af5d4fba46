package heal

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// This file has what the healer needs to code and to thaw components.

// ColdFile is an entry of the cold queue, which has the settled files that await coding.
type ColdFile = mdd.ColdFile

// ColdFiles returns up to most entries of the cold queue that follow after, the oldest first. It fails while the index is not complete.
func (g *Files) ColdFiles(after ColdFile, most int) ([]ColdFile, error) {
	return g.ops.NS.Index.ColdFiles(after, most)
}

// SavedBytes is how much less the coded components of all files take than their mirrors did. It may wait for the disk, and fails as ColdFiles does.
func (g *Files) SavedBytes() (uint64, error) {
	blocks, err := g.ops.NS.Index.SavedBlocks()
	return uint64(blocks) * 512, err
}

// Now is the time on the clock of Layout.ColdSince.
func (g *Files) Now() int64 { return g.ops.Clock().Unix() }

// OldWriters reports whether a client is connected that may write, and does not know sealed components.
func (g *Files) OldWriters() bool { return g.o.OldWriters != nil && g.o.OldWriters() }

// Readers returns the epochs of the snapshots that have a component of a file, in ascending order. ok is false if damage hides them.
func (g *Files) Readers(f fid.FID, component uint32) (epochs []fid.Epoch, ok bool, err error) {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	if _, err := readInode(&o.Txn, f, &n); err != nil {
		return nil, false, err
	}
	epochs, ok = o.Txn.Retention.Readers(g.ops.NS.Snapshots.List(), &n, component)
	return epochs, ok, nil
}

// ReserveSpace holds bytes on OSTs against the limits of a file's owner until release is called. The mover's own writes are never refused, so
// this has to come before them. Its error is of kind Quota if there is no room.
func (g *Files) ReserveSpace(ctx context.Context, file *File, bytes uint64) (release func(), err error) {
	var held []heldQuota
	release = func() {
		for _, h := range held {
			g.o.Limits.Moved(h.id, h.onOST)
		}
	}
	if g.o.Limits == nil || g.ops.NS.Accounting.Off() {
		return release, nil
	}
	for _, a := range g.ops.NS.Usage.Of(mdd.OwnerOf(&record.Inode{Attr: file.Attr})).Of {
		if !g.o.HasLimit(a) {
			continue
		}
		if err := g.o.Limits.Move(ctx, a.ID, int64(bytes), false); err != nil {
			release()
			return nil, err
		}
		held = append(held, heldQuota{id: a.ID, onOST: int64(bytes)})
	}
	return release, nil
}
