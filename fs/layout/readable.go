package layout

import "github.com/strakefs/strake/fs/extent"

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
		return c.LengthAt(index) == 0 || c.hasUsableShard(index, usable) || c.CopiesOfSet(c.SetOf(index), usable) > 0
	}
	if size != extent.EOF && c.ObjectExtent(index, extent.Extent{End: size}).Empty() {
		return true
	}
	return c.CopiesOfStripe(index, usable) > 0
}

// CopiesOfStripe counts the copies of a stripe that are in sync and usable. Precondition: the component is not coded.
func (c *Component) CopiesOfStripe(index StripeIndex, usable func(Copy) bool) (count int) {
	if len(c.Copies) == 0 && usable(Copy{Stripe: c.Stripes[index], Index: index}) {
		return 1
	}
	for _, o := range c.CopiesOf(index) {
		if o.State == InSync && usable(o) {
			count++
		}
	}
	return count
}

// CopiesOfSet is how many copies the usable shards of a coded set are worth: one more than the further failures that the set survives.
// It is 0 if they are too few to decode.
func (c *Component) CopiesOfSet(set Set, usable func(Copy) bool) int {
	shards := 0
	for shard := range set.Domains() {
		if c.hasUsableShard(set.Index(shard), usable) {
			shards++
		}
	}
	return max(shards-int(set.Data)+1, 0)
}

func (c *Component) hasUsableShard(index StripeIndex, usable func(Copy) bool) bool {
	o, present := c.ShardAt(index)
	return present && usable(o)
}
