package layout

import "github.com/strakefs/strake/fs/extent"

// Chunk is a run of a file's bytes that lies in one object without a break.
type Chunk struct {
	Component *Component
	Stripe    StripeIndex
	// FileOffset and ObjectOffset say where the run starts in the file and in the object; Len is in bytes.
	FileOffset   uint64
	ObjectOffset uint64
	Len          uint64
}

// Chunks calls fn for each chunk of [off, off+n) in file order until fn returns false. It stops before a byte that no
// initialised component covers and returns how many bytes it has covered.
func (l *Layout) Chunks(off, n uint64, fn func(Chunk) bool) uint64 {
	end := off + n
	pos := off
	for pos < end {
		c := l.At(pos)
		if c == nil || len(c.Stripes) == 0 {
			return pos - off
		}
		s, obj := c.Locate(pos)
		length := min(c.StripeSize-pos%c.StripeSize, end-pos, c.Extent.End-pos)
		if len(c.Stripes) == 1 {
			length = min(end, c.Extent.End) - pos
		}
		if !fn(Chunk{Component: c, Stripe: s, FileOffset: pos, ObjectOffset: obj, Len: length}) {
			return pos + length - off
		}
		pos += length
	}
	return n
}

// Locate gives the stripe and the object offset of a file offset. Offsets count from the file's start in every
// component, so that object offsets of a later component begin with a hole.
// Precondition: the component is initialised.
func (c *Component) Locate(off uint64) (StripeIndex, uint64) {
	n := uint64(len(c.Stripes))
	number := off / c.StripeSize
	return StripeIndex(number % n), number/n*c.StripeSize + off%c.StripeSize
}

// FileOffset is the inverse of Locate.
// Precondition: the component is initialised and s is one of its stripes.
func (c *Component) FileOffset(s StripeIndex, objectOffset uint64) uint64 {
	n := uint64(len(c.Stripes))
	return (objectOffset/c.StripeSize*n+uint64(s))*c.StripeSize + objectOffset%c.StripeSize
}

// ObjectSize gives the size that stripe s has when the file ends at fileSize without holes: where a truncate cuts it. Of a component that begins
// behind that it is 0, of one that ends before it what reaches to the component's end.
// Precondition: the component is initialised.
func (c *Component) ObjectSize(s StripeIndex, fileSize uint64) uint64 {
	if fileSize <= c.Extent.Start {
		return 0
	}
	return c.before(s, min(fileSize, c.Extent.End))
}

// UsedSize is ObjectSize, but 0 if no byte of the file lies in the object. Such an object has only the hole that the objects of a
// later component begin with, so its loss costs nothing.
// Precondition: the component is initialised.
func (c *Component) UsedSize(s StripeIndex, fileSize uint64) uint64 {
	if c.ObjectExtent(s, extent.Extent{End: fileSize}).Empty() {
		return 0
	}
	return c.ObjectSize(s, fileSize)
}

// before is how much of stripe s lies before a file offset, with the hole that a later component's object begins with.
func (c *Component) before(s StripeIndex, off uint64) uint64 {
	n := uint64(len(c.Stripes))
	row := c.StripeSize * n
	size := off / row * c.StripeSize
	rest := off % row
	start := uint64(s) * c.StripeSize
	if rest > start {
		size += min(rest-start, c.StripeSize)
	}
	return size
}

// FileSize gives the size of the file whose stripe s has objectSize bytes, as far as that stripe can tell: the offset
// behind its last byte, 0 for an empty object. A file's size is the largest over its stripes.
// Precondition: the component is initialised.
func (c *Component) FileSize(s StripeIndex, objectSize uint64) uint64 {
	if objectSize == 0 {
		return 0
	}
	return c.FileOffset(s, objectSize-1) + 1
}

// ObjectExtent gives the smallest object range of stripe s that holds all bytes of the file range e that lie on it;
// an End of extent.EOF stays EOF. It may be Empty.
// Precondition: the component is initialised.
func (c *Component) ObjectExtent(s StripeIndex, e extent.Extent) extent.Extent {
	if !e.Overlaps(c.Extent) {
		return extent.Extent{}
	}
	out := extent.Extent{Start: c.before(s, max(e.Start, c.Extent.Start)), End: extent.EOF}
	if e.End != extent.EOF {
		out.End = c.before(s, min(e.End, c.Extent.End))
	}
	return out
}

// MaxSize is the largest file size that the layout can hold: up to the first byte that lies in no component, or behind what its component's objects can
// have. Components without objects count as what they wish for.
func (l *Layout) MaxSize() uint64 {
	if len(l.Components) == 0 {
		return MaxObjectSize
	}
	for i := range l.Components {
		c := &l.Components[i]
		if room := c.room(); room < c.Extent.End {
			return min(max(room, c.Extent.Start), 1<<63-1)
		}
	}
	return min(l.Components[len(l.Components)-1].Extent.End, 1<<63-1)
}

// room is the file offset behind the last byte that the component's objects can hold.
func (c *Component) room() uint64 {
	n := uint64(len(c.Stripes))
	switch {
	case c.Pattern == OnMDT, c.Flags&FlagExtension != 0:
		return c.Extent.End
	case c.StripeSize == 0:
		return MaxObjectSize
	case n == 0 && c.PerOST() != 0:
		n = MaxStripes
	case n == 0:
		n = uint64(max(c.StripeCount, 1))
	}
	return uint64(MaxObjectSize) / c.StripeSize * c.StripeSize * n
}
