package layout

import (
	"slices"

	"github.com/strakefs/strake/fs/extent"
)

// ReadableFrom reports whether the objects for which usable holds give all bytes of a file of a size, by copies in sync or by parity.
// A size of extent.EOF stands for one that is not known.
func (l *Layout) ReadableFrom(size uint64, usable func(Copy) bool) bool {
	for i := range l.Components {
		c := &l.Components[i]
		for index := range StripeIndex(len(c.Stripes)) {
			if !c.isReadableFrom(index, size, usable) {
				return false
			}
		}
	}
	return true
}

func (c *Component) isReadableFrom(index StripeIndex, size uint64, usable func(Copy) bool) bool {
	if c.Coded() {
		return c.LengthAt(index) == 0 || c.hasUsableShard(index, usable) || c.canDecode(c.SetOf(index), usable)
	}
	if size != extent.EOF && c.ObjectExtent(index, extent.Extent{End: size}).Empty() {
		return true
	}
	if len(c.Copies) == 0 {
		return usable(Copy{Stripe: c.Stripes[index], Index: index})
	}
	return slices.ContainsFunc(c.CopiesOf(index), func(o Copy) bool { return o.State == InSync && usable(o) })
}

func (c *Component) hasUsableShard(index StripeIndex, usable func(Copy) bool) bool {
	o, present := c.ShardAt(index)
	return present && usable(o)
}

func (c *Component) canDecode(set Set, usable func(Copy) bool) bool {
	count := 0
	for shard := range set.Domains() {
		if c.hasUsableShard(set.Index(shard), usable) {
			count++
		}
	}
	return count >= int(set.Data)
}
