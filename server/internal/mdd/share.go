package mdd

import "github.com/strakefs/strake/fs/layout"

// EachShare divides the bytes that a file of this size takes on the OSTs among its objects, in proportion to their lengths.
func EachShare(bytes int64, l *layout.Layout, size uint64, each func(ost layout.OSTIndex, bytes uint64)) {
	var allLengths float64
	eachLength(l, size, func(_ layout.OSTIndex, length uint64) { allLengths += float64(length) })
	density := float64(bytes) / max(allLengths, 1)
	eachLength(l, size, func(ost layout.OSTIndex, length uint64) { each(ost, uint64(float64(length)*density)) })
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
