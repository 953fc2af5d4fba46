package heal

import (
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// EpochsRead returns the epochs in which somebody can read an object of f, in ascending order: those of the snapshots that may have bytes
// in it or are being made, and fid.MaxEpoch for the file itself unless it is a keeper.
func (g *Files) EpochsRead(f fid.FID, object layout.Stripe) (epochs []fid.Epoch, err error) {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	if _, err := readInode(&o.Txn, f, &n); err != nil {
		return nil, err
	}
	var l layout.Layout
	if err := n.DecodeLayout(&l); err != nil {
		return nil, err
	}
	list := g.ops.NS.Snapshots.List()
	holders, err := o.Txn.Retention.Holders(list, &n)
	if err != nil {
		return nil, err
	}
	for _, s := range list.All {
		if !s.State.IsListed() || slices.ContainsFunc(holders, func(h mdd.Holder) bool { return h.Snapshot == s.Name && !endsBefore(h.Size, &l, object) }) {
			epochs = append(epochs, s.Epoch)
		}
	}
	if !n.IsKeeper() {
		epochs = append(epochs, fid.MaxEpoch)
	}
	return epochs, nil
}

// Witnesses lists the witnesses among the copies of a file, the newest snapshot first.
func (g *Files) Witnesses(f fid.FID) ([]mdd.Witness, error) {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	if _, err := readInode(&o.Txn, f, &n); err != nil {
		return nil, err
	}
	return o.Txn.Retention.Witnesses(g.ops.NS.Snapshots.List(), &n)
}

// endsBefore reports whether a file of a size, which is extent.EOF if unknown, has no byte in an object of the layout l.
// It is false for a sealed component, whose objects also serve to decode each other.
func endsBefore(size uint64, l *layout.Layout, object layout.Stripe) bool {
	for i := range l.Components {
		c := &l.Components[i]
		for o := range c.Objects {
			if o.Stripe == object {
				return c.Seal == nil && size != extent.EOF && c.ObjectExtent(o.Index, extent.Extent{End: size}).Empty()
			}
		}
	}
	return false
}
