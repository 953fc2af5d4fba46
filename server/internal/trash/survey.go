package trash

import (
	"context"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Purgeable is about how many bytes Reclaim could free on each target.
type Purgeable struct {
	OnMDT uint64
	OnOST map[layout.OSTIndex]uint64
}

// Survey reads the inodes of the whole trash, and judges each as Reclaim does.
func (t *Trash) Survey(ctx context.Context) (Purgeable, error) {
	sum := Purgeable{OnOST: map[layout.OSTIndex]uint64{}}
	everywhere := Shortage{OnMDT: true, OnOST: func(layout.OSTIndex) bool { return true }}
	txn := t.ns.NewTxn()
	var n record.Inode
	var l layout.Layout
	err := t.ns.EachTrashed(ctx, nil, func(e *record.Trashed) (bool, error) {
		txn.Env.Reset()
		if e.Link || t.o.InUse(e.FID) || txn.Get(e.FID, &n) != nil {
			return true, nil
		}
		if everywhere.relievesMDT(txn, n.FID) {
			sum.OnMDT += uint64(mdd.UsageOf(&n).Bytes)
		}
		if everywhere.relievesOSTs(txn, &n) && l.Decode(n.Layout) == nil {
			mdd.EachShare(mdd.TrashUsageOf(e).OSTBytes, &l, n.Size, func(ost layout.OSTIndex, bytes uint64) { sum.OnOST[ost] += bytes })
		}
		return true, nil
	})
	return sum, err
}
