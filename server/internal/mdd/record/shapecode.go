package record

import (
	"slices"

	"github.com/strakefs/strake/fs/layout"
)

// This file has the part of a shape that describes an erasure code.

func (s *Shaper) addCode(c *layout.Component) {
	if c.Code.IsZero() {
		return
	}
	coded := uint64(0)
	if c.Coded() {
		coded = 1
	}
	s.addNumber(uint64(c.Code.Data))
	s.addNumber(uint64(c.Code.Parity))
	s.addNumber(coded)
}

// addShards sorts the shards of each set, since a loss of any of them counts the same.
func (s *Shaper) addShards(c *layout.Component) {
	s.addNumber(uint64(len(c.Stripes)))
	for set := range c.Sets {
		osts := make([]uint64, set.Domains(), layout.MaxShards)
		for shard := range osts {
			if object, ok := c.ShardAt(set.Index(shard)); ok {
				osts[shard] = uint64(object.OST) + 1
			}
		}
		slices.Sort(osts)
		for _, ost := range osts {
			s.addNumber(ost)
		}
	}
}

// code reads the code, and reports whether the component is coded.
func (d *shapeDecoder) code(c *layout.Component) (coded bool) {
	c.Code.Data = uint8(d.number(layout.MinCodeData, layout.MaxCodeData))
	c.Code.Parity = uint8(d.number(1, layout.MaxCodeParity))
	return d.number(0, 1) == 1
}

// shards reads the objects of a coded component. A lost stripe is given noOST.
func (d *shapeDecoder) shards(c *layout.Component) {
	const noOST = layout.MaxOSTs
	c.Stripes = append(c.Stripes, make([]layout.Stripe, d.number(1, layout.MaxStripes))...)
	c.Seal = &layout.Seal{Coded: true}
	for set := range c.Sets {
		for shard := range set.Domains() {
			ost := d.number(0, 1<<32)
			o := layout.Copy{Stripe: layout.Stripe{OST: layout.OSTIndex(ost - 1)}, Index: set.Index(shard), Mirror: 1}
			if ost == 0 {
				o.OST = noOST
			}
			if !c.IsParity(o.Index) {
				c.Stripes[o.Index] = o.Stripe
				c.Copies = append(c.Copies, o)
				c.Seal.Shards = append(c.Seal.Shards, layout.Shard{Lost: ost == 0})
			} else if ost != 0 {
				c.Seal.Objects = append(c.Seal.Objects, o)
			}
		}
	}
}
