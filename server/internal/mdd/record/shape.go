package record

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/layout"
)

// A shape is the part of a layout that decides how many usable copies a file has, and where further ones may go. It has no object IDs, extents
// or order of stripes, so many files share one. The table shapes counts the files of each. Numbers marked v are uvarints:
//
//	key    16  the beginning of the shape's SHA-256
//	value   8  number of files; in a delta, what to add to it
//	        1  1 if the files are unsettled, else 0. The shape begins here.
//	           then for each component with objects:
//	        v  number of mirrors, plus 4 with an erasure code; if there are any: the component's pool, and of each mirror v id and its pool.
//	           A pool is v length and the name.
//	           with a code: v K, v M, v 1 if the component is coded
//	        v  number of stripes, each: v number of objects, each: v OST index << 17 | mirror id << 1 | 1 if it is not in sync
//	           A coded component has in place of the objects, for each shard of each set: v OST index + 1, or 0 if it is lost
const (
	ShapeKeySize = 16
	countSize    = 8

	hasCode = 4

	mirrorShift = 1
	ostShift    = 17
)

// ShapeKey is the key of a shape.
type ShapeKey [ShapeKeySize]byte

// KeyOfShape returns the key of an encoded shape.
func KeyOfShape(shape []byte) ShapeKey {
	sum := sha256.Sum256(shape)
	return ShapeKey(sum[:ShapeKeySize])
}

// Shaper encodes shapes in memory that it reuses. The zero value is ready.
type Shaper struct {
	shape   []byte
	stripes []shapeStripe
}

// shapeStripe has the number of a stripe's objects, and then these.
type shapeStripe [1 + layout.MaxCopies]uint64

// Of returns the shape of l, which is empty if l has no objects. It is valid until the next call.
func (s *Shaper) Of(l *layout.Layout) []byte {
	if !l.HasObjects() {
		return nil
	}
	s.shape = append(s.shape[:0], 0)
	if l.Unsettled {
		s.shape[0] = 1
	}
	for i := range l.Components {
		if c := &l.Components[i]; len(c.Stripes) > 0 {
			s.addMirrors(c)
			s.addCode(c)
			if c.Coded() {
				s.addShards(c)
			} else {
				s.addStripes(c)
			}
		}
	}
	return s.shape
}

func (s *Shaper) addNumber(n uint64) { s.shape = binary.AppendUvarint(s.shape, n) }

func (s *Shaper) addPool(name string) {
	s.addNumber(uint64(len(name)))
	s.shape = append(s.shape, name...)
}

func (s *Shaper) addMirrors(c *layout.Component) {
	count := uint64(len(c.Mirrors))
	if !c.Code.IsZero() {
		count += hasCode
	}
	s.addNumber(count)
	if len(c.Mirrors) > 0 {
		s.addPool(c.Pool)
	}
	for _, m := range c.Mirrors {
		s.addNumber(uint64(m.ID))
		s.addPool(m.Pool)
	}
}

func (s *Shaper) addStripes(c *layout.Component) {
	s.stripes = slices.Grow(s.stripes[:0], len(c.Stripes))[:len(c.Stripes)]
	clear(s.stripes)
	for o := range c.Objects {
		if c.IsParity(o.Index) { // It is not complete.
			continue
		}
		object := uint64(o.OST)<<ostShift | uint64(o.Mirror)<<mirrorShift
		if o.State != layout.InSync {
			object |= 1
		}
		stripe := &s.stripes[o.Index]
		stripe[0]++
		stripe[stripe[0]] = object
	}
	slices.SortFunc(s.stripes, func(a, b shapeStripe) int { return slices.Compare(a[:], b[:]) })
	s.addNumber(uint64(len(s.stripes)))
	for i := range s.stripes {
		stripe := &s.stripes[i]
		for _, n := range stripe[:1+stripe[0]] {
			s.addNumber(n)
		}
	}
}

// ShapeValueSize is the length of what AppendShapeValue appends.
func ShapeValueSize(shape []byte) int { return countSize + len(shape) }

// AppendShapeValue appends the record, or the delta, of so many files of a shape.
func AppendShapeValue(b []byte, files int64, shape []byte) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(files)), shape...)
}

func splitShapeValue(v []byte) (files int64, shape []byte) {
	if len(v) < countSize {
		return 0, nil
	}
	return int64(binary.BigEndian.Uint64(v)), v[countSize:]
}

// ShapeMerger adds the deltas of the table shapes. A record goes with its last file.
type ShapeMerger struct{}

// Combine implements store.Merger.
func (ShapeMerger) Combine(dst, a, b []byte) []byte {
	first, _ := splitShapeValue(a)
	second, shape := splitShapeValue(b)
	return AppendShapeValue(dst, first+second, shape)
}

// Apply implements store.Merger.
func (ShapeMerger) Apply(dst, base, delta []byte) []byte {
	had, _ := splitShapeValue(base)
	more, shape := splitShapeValue(delta)
	if had+more == 0 {
		return dst
	}
	return AppendShapeValue(dst, had+more, shape)
}

// DecodeShape reads a record of the table shapes other than the state. It gives l, whose memory it reuses, the fields that a shape has. Copies
// that are not in sync are Stale. l is good for counting, and is no valid layout of a file.
func DecodeShape(k, v []byte, l *layout.Layout) (files int64, err error) {
	files, shape := splitShapeValue(v)
	if files <= 0 || len(shape) < 2 || len(k) != ShapeKeySize || KeyOfShape(shape) != ShapeKey(k) {
		return 0, fmt.Errorf("%w: a count of %d files, or the key of its shape", ErrFormat, files)
	}
	*l = layout.Layout{Unsettled: shape[0] != 0, Components: l.Components[:0]}
	d := shapeDecoder{rest: shape[1:]}
	for len(d.rest) > 0 && len(l.Components) < layout.MaxComponents {
		l.Components = slices.Grow(l.Components, 1)[:len(l.Components)+1]
		d.component(&l.Components[len(l.Components)-1])
	}
	if d.failed || len(d.rest) > 0 {
		return 0, fmt.Errorf("%w: the shape %x", ErrFormat, k)
	}
	return files, nil
}

// shapeDecoder reads zeros once it has failed.
type shapeDecoder struct {
	rest   []byte
	failed bool
}

func (d *shapeDecoder) fail() { *d = shapeDecoder{failed: true} }

func (d *shapeDecoder) number(least, most uint64) uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n < least || n > most {
		d.fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *shapeDecoder) pool() string {
	size := int(d.number(0, layout.MaxPoolName))
	if size > len(d.rest) {
		d.fail()
		return ""
	}
	name := string(d.rest[:size])
	d.rest = d.rest[size:]
	return name
}

func (d *shapeDecoder) component(c *layout.Component) {
	*c = layout.Component{Stripes: c.Stripes[:0], Mirrors: c.Mirrors[:0], Copies: c.Copies[:0]}
	count := d.number(0, hasCode+layout.MaxMirrors)
	mirrors := count % hasCode
	mostObjects := uint64(1)
	if mirrors > 0 {
		c.Pool = d.pool()
		mostObjects = layout.MaxCopies
	}
	for range mirrors {
		id := uint16(d.number(1, 1<<16-1))
		c.Mirrors = append(c.Mirrors, layout.Mirror{ID: id, Pool: d.pool()})
	}
	if count >= hasCode && d.code(c) {
		d.shards(c)
		return
	}
	for stripe := range d.number(1, layout.MaxStripes) {
		for i := range d.number(1, mostObjects) {
			object := d.number(0, 1<<(32+ostShift)-1)
			o := layout.Copy{Index: layout.StripeIndex(stripe), Mirror: uint16(object >> mirrorShift)}
			o.OST = layout.OSTIndex(object >> ostShift)
			if object&1 != 0 {
				o.State = layout.Stale
			}
			if i == 0 {
				c.Stripes = append(c.Stripes, o.Stripe)
			}
			if mirrors > 0 {
				c.Copies = append(c.Copies, o)
			}
		}
	}
}
