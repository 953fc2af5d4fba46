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

// IsRetained reports whether a snapshot may read the objects of a file.
func (g *Files) IsRetained(f fid.FID) bool {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	_, err := readInode(&o.Txn, f, &n)
	return err == nil && o.Txn.Retention.IsNeeded(g.ops.NS.Snapshots.List(), &n)
}

// CheckQuota returns an error of kind Quota unless the limits of a file's owner have room for so many more bytes on OSTs. The mover's own
// writes are never refused, so this has to come before them. It may wait.
func (g *Files) CheckQuota(ctx context.Context, file *File, bytes uint64) error {
	if g.o.Limits == nil || g.ops.NS.Accounting.Off() || bytes == 0 {
		return nil
	}
	for _, a := range g.ops.NS.Usage.Of(mdd.OwnerOf(&record.Inode{Attr: file.Attr})).Of {
		if !g.o.HasLimit(a) {
			continue
		}
		if err := g.o.Limits.Move(ctx, a.ID, int64(bytes), false); err != nil {
			return err
		}
		g.o.Limits.Moved(a.ID, int64(bytes))
	}
	return nil
}
