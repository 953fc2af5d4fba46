package layout

import (
	"encoding/binary"

	"github.com/strakefs/strake/fs/extent"
)

// versionCompact is the first byte of an encoded layout that begins on the MDT. Most files have one, in their inode and in each listing, so
// it leaves out what is as usual. A version that does not know data on the MDT cannot read it, and so takes no such file for empty.
//
//	1   version (2)
//	v   generation
//	v   component count, then for each:
//	    v end in units of MinStripeSize, 0 for the end of the file; it starts where the one before it ends
//	    1 which of these follow, from bit 0 on: v id, v flags, v pattern, v stripe size, v stripe count + PerOSTMax, v stripe offset,
//	      and pool name, wanted OSTs and stripes as in version 1
const versionCompact = 2

// hasLists is the bit of a compact component that has a pool, wanted OSTs or stripes. The bits below it are those of its numbers.
const hasLists = 1 << len(numbers{})

// numbers are the fields of a component that the compact form may leave out, in its order.
type numbers [6]uint64

func (c *Component) numbers() numbers {
	return numbers{uint64(c.ID), uint64(c.Flags), uint64(c.Pattern), c.StripeSize, uint64(c.StripeCount + PerOSTMax), uint64(uint32(c.StripeOffset))}
}

// usual are the numbers of the component at a place that the compact form leaves out. They are part of the format, whatever the defaults become.
func usual(place int, end uint64) numbers {
	const anyOST = 1<<32 - 1
	if place == 0 {
		return numbers{1, uint64(FlagInit), uint64(OnMDT), end, PerOSTMax, anyOST}
	}
	return numbers{uint64(place + 1), 0, uint64(RAID0), 4 << 20, 1 + PerOSTMax, anyOST}
}

// compact reports whether l is encoded in the compact form: it begins on the MDT, and its extents are such as Check admits.
func (l *Layout) compact() bool {
	if l.OnMDT() == 0 {
		return false
	}
	end := uint64(0)
	for i := range l.Components {
		e := l.Components[i].Extent
		if e.Start != end || e.Empty() || e.End != extent.EOF && e.End%MinStripeSize != 0 {
			return false
		}
		end = e.End
	}
	return true
}

func (c *Component) appendCompact(b []byte, place int) []byte {
	units := c.Extent.End / MinStripeSize
	if c.Extent.End == extent.EOF {
		units = 0
	}
	b = append(binary.AppendUvarint(b, units), 0)
	which, left := len(b)-1, usual(place, c.Extent.End)
	for i, v := range c.numbers() {
		if v != left[i] {
			b[which] |= 1 << i
			b = binary.AppendUvarint(b, v)
		}
	}
	if len(c.Pool)+len(c.Wanted)+len(c.Stripes) == 0 {
		return b
	}
	b[which] |= hasLists
	return c.appendLists(b)
}

func (d *decoder) compactEnd() uint64 {
	if units := d.uvarint(extent.EOF / MinStripeSize); units != 0 {
		return units * MinStripeSize
	}
	return extent.EOF
}

func (d *decoder) compactComponent(c *Component, place int, start uint64) {
	end := d.compactEnd()
	which, n := d.uvarint(2*hasLists-1), usual(place, end)
	for i, most := range (numbers{1<<32 - 1, 1<<32 - 1, 1<<32 - 1, MaxStripeSize, 1<<32 - 1, 1<<32 - 1}) {
		if which>>i&1 != 0 {
			n[i] = d.uvarint(most)
		}
	}
	*c = Component{ID: uint32(n[0]), Flags: Flags(n[1]), Extent: extent.Extent{Start: start, End: end}, Pattern: Pattern(n[2]), StripeSize: n[3],
		StripeCount: uint32(n[4]) - PerOSTMax, StripeOffset: int32(n[5]), Wanted: c.Wanted[:0], Stripes: c.Stripes[:0], Mirrors: c.Mirrors[:0], Copies: c.Copies[:0]}
	if which&hasLists != 0 {
		d.lists(c)
	}
}

// OnMDTOf is OnMDT of the layout that Append has encoded as b, without decoding all of it.
func OnMDTOf(b []byte) uint64 {
	if b = PrimariesOf(b); len(b) == 0 || b[0] != versionCompact {
		return 0
	}
	d := decoder{b: b[1:]}
	d.uvarint(1<<32 - 1)
	d.uvarint(MaxComponents)
	return min(d.compactEnd(), MaxOnMDT)
}
