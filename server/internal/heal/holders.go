package heal

import (
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// EpochsRead returns the epochs in which somebody can read the objects of f, in ascending order: those of the snapshots that have the file
// or are being made, and fid.MaxEpoch for the file itself unless it is a keeper.
func (g *Files) EpochsRead(f fid.FID) (epochs []fid.Epoch, err error) {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	if _, err := readInode(&o.Txn, f, &n); err != nil {
		return nil, err
	}
	list := g.ops.NS.Snapshots.List()
	holders, err := o.Txn.Retention.Holders(list, &n)
	if err != nil {
		return nil, err
	}
	for _, s := range list.All {
		if s.Pending || slices.ContainsFunc(holders, func(h mdd.Holder) bool { return h.Snapshot == s.Name }) {
			epochs = append(epochs, s.Epoch)
		}
	}
	if !n.IsKeeper() {
		epochs = append(epochs, fid.MaxEpoch)
	}
	return epochs, nil
}
