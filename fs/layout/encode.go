package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// Version is the first byte of an encoded layout, but of one that begins on the MDT: compact.go has their form.
const Version = 1

// Append encodes l behind b. The format, numbers little-endian, uvarint where marked v:
//
//	1   version
//	v   generation
//	v   component count, then for each:
//	    v id, v flags, v start, 8 end, v pattern, v stripe size, 4 stripe count, 4 stripe offset,
//	    v length of pool name, pool name,
//	    v number of wanted OSTs, each v,
//	    v number of stripes, each: v OST index, v group, v object id
//
// mirrorcodec.go has the form of a layout with mirrors, and codecodec.go that of one with an erasure code.
func (l *Layout) Append(b []byte) []byte {
	if l.Mirrored() {
		if l.HasCode() {
			return l.appendCoded(b)
		}
		return l.appendMirrored(b)
	}
	return l.appendPrimaries(b)
}

func (l *Layout) appendPrimaries(b []byte) []byte {
	version := byte(Version)
	if l.compact() {
		version = versionCompact
	}
	b = append(b, version)
	b = binary.AppendUvarint(b, uint64(l.Gen))
	b = binary.AppendUvarint(b, uint64(len(l.Components)))
	for i := range l.Components {
		c := &l.Components[i]
		if version == versionCompact {
			b = c.appendCompact(b, i)
			continue
		}
		b = binary.AppendUvarint(b, uint64(c.ID))
		b = binary.AppendUvarint(b, uint64(c.Flags))
		b = binary.AppendUvarint(b, c.Extent.Start)
		b = binary.LittleEndian.AppendUint64(b, c.Extent.End)
		b = binary.AppendUvarint(b, uint64(c.Pattern))
		b = binary.AppendUvarint(b, c.StripeSize)
		b = binary.LittleEndian.AppendUint32(b, c.StripeCount)
		b = binary.LittleEndian.AppendUint32(b, uint32(c.StripeOffset))
		b = c.appendLists(b)
	}
	return b
}

// appendLists appends pool name, wanted OSTs and stripes.
func (c *Component) appendLists(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(c.Pool)))
	b = append(b, c.Pool...)
	b = binary.AppendUvarint(b, uint64(len(c.Wanted)))
	for _, o := range c.Wanted {
		b = binary.AppendUvarint(b, uint64(o))
	}
	b = binary.AppendUvarint(b, uint64(len(c.Stripes)))
	for _, s := range c.Stripes {
		b = binary.AppendUvarint(b, uint64(s.OST))
		b = binary.AppendUvarint(b, uint64(s.Object.Group))
		b = binary.AppendUvarint(b, s.Object.ID)
	}
	return b
}

// Decode reads what Append wrote, into l, reusing its slices; no byte may be left over. An empty b is the zero Layout.
// The result has passed Check. Errors are of kind Invalid; nothing is allocated beyond what len(b) can hold.
func (l *Layout) Decode(b []byte) error {
	if len(b) == 0 {
		*l = Layout{Components: l.Components[:0]}
		return nil
	}
	d := decoder{b: PrimariesOf(b)}
	v := d.byte()
	if v != Version && v != versionCompact {
		return status.Errorf(status.Invalid, "layout: version %d is not known", v)
	}
	l.Gen, l.Unsettled, l.ColdSince = uint32(d.uvarint(1<<32-1)), false, 0
	n := int(d.uvarint(MaxComponents))
	comps := l.Components[:cap(l.Components)]
	if len(comps) < n {
		comps = append(comps, make([]Component, n-len(comps))...)
	}
	l.Components = comps[:n]
	start := uint64(0)
	for i := range l.Components {
		if c := &l.Components[i]; v == versionCompact {
			d.compactComponent(c, i, start)
			start = c.Extent.End
		} else {
			d.component(c)
		}
	}
	if d.err == nil && v == versionCompact && l.OnMDT() == 0 {
		d.err = fmt.Errorf("version %d is for those that begin on the MDT", v)
	}
	if d.err == nil && len(d.b) == 0 && IsMirrored(b) {
		d.mirrors(l, MirrorsOf(b))
	}
	if d.err == nil && len(d.b) == 0 && IsCoded(b) {
		d.codes(l, b)
	}
	if d.err == nil && len(d.b) != 0 {
		d.err = fmt.Errorf("%d bytes left over", len(d.b))
	}
	if d.err != nil {
		l.Components = l.Components[:0]
		return status.Errorf(status.Invalid, "layout: %v", d.err)
	}
	return l.Check()
}

type decoder struct {
	b   []byte
	err error
}

func (d *decoder) take(n int) []byte {
	if d.err != nil || len(d.b) < n {
		if d.err == nil {
			d.err = fmt.Errorf("cut short, %d more bytes expected", n-len(d.b))
		}
		return make([]byte, min(n, 8))
	}
	out := d.b[:n]
	d.b = d.b[n:]
	return out
}

func (d *decoder) byte() byte { return d.take(1)[0] }

func (d *decoder) uvarint(limit uint64) uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 || v > limit {
		if d.err == nil {
			d.err = fmt.Errorf("a number is cut short or over %d", limit)
		}
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) component(c *Component) {
	*c = Component{ID: uint32(d.uvarint(1<<32 - 1)), Flags: Flags(d.uvarint(1<<32 - 1)), Wanted: c.Wanted, Stripes: c.Stripes,
		Mirrors: c.Mirrors[:0], Copies: c.Copies[:0]}
	c.Extent.Start = d.uvarint(extent.EOF)
	c.Extent.End = binary.LittleEndian.Uint64(d.take(8))
	c.Pattern = Pattern(d.uvarint(1<<32 - 1))
	c.StripeSize = d.uvarint(MaxStripeSize)
	c.StripeCount = binary.LittleEndian.Uint32(d.take(4))
	c.StripeOffset = int32(binary.LittleEndian.Uint32(d.take(4)))
	d.lists(c)
}

func (d *decoder) lists(c *Component) {
	wanted, stripes := c.Wanted[:0], c.Stripes[:0]
	if n := int(d.uvarint(MaxPoolName)); n > 0 {
		c.Pool = string(d.take(n))
	}
	for n := d.uvarint(MaxStripes); n > 0 && d.err == nil; n-- {
		wanted = append(wanted, OSTIndex(d.uvarint(1<<32-1)))
	}
	for n := d.uvarint(MaxStripes); n > 0 && d.err == nil; n-- {
		ost := OSTIndex(d.uvarint(1<<32 - 1))
		group := uint32(d.uvarint(1<<32 - 1))
		stripes = append(stripes, Stripe{OST: ost, Object: fid.ObjectID{Group: group, ID: d.uvarint(extent.EOF)}})
	}
	c.Wanted, c.Stripes = wanted, stripes
}
