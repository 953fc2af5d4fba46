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
			eachShare(e, &n, &l, func(ost layout.OSTIndex, bytes uint64) { sum.OnOST[ost] += bytes })
		}
		return true, nil
	})
	return sum, err
}

// eachShare divides the space of the entry e among the objects of its inode n, which has the layout l, in proportion to their lengths.
func eachShare(e *record.Trashed, n *record.Inode, l *layout.Layout, each func(ost layout.OSTIndex, bytes uint64)) {
	var allLengths float64
	eachLength(l, n.Size, func(_ layout.OSTIndex, length uint64) { allLengths += float64(length) })
	density := float64(mdd.TrashUsageOf(e).OSTBytes) / max(allLengths, 1)
	eachLength(l, n.Size, func(ost layout.OSTIndex, length uint64) { each(ost, uint64(float64(length)*density)) })
}

// eachLength tells how many bytes of a file of this size each object has. It is at least 1, since space may be allocated behind the end.
func eachLength(l *layout.Layout, size uint64, each func(ost layout.OSTIndex, length uint64)) {
	for i := range l.Components {
		c := &l.Components[i]
		for o := range c.Objects {
			stripe := o.Index
			if c.IsParity(stripe) {
				stripe = c.SetOf(stripe).Index(0)
			}
			hole := c.ObjectSize(stripe, c.Extent.Start+1) // The objects of a later component begin with one.
			each(o.OST, max(c.ObjectSize(stripe, size), hole)-hole+1)
		}
	}
}
