package layout

import (
	"encoding/binary"
	"errors"
	"math"
)

// versionMirrored is the first byte of an encoded layout with mirrors. Numbers are little-endian, uvarint where marked v:
//
//	1   version (3)
//	1   1 if the file is unsettled, else 0
//	4   length of the next field
//	…   the layout with its primaries alone, in version 1 or 2
//	    then for each component:
//	    v number of mirrors, each: v id, v flags, v length of pool name, pool name
//	    v number of copies, each: v stripe index, v mirror id, v state, v since, v OST index, v group, v object id
const (
	versionMirrored = 3
	mirroredHeader  = 6
)

// IsMirrored is Mirrored of the layout that Append has encoded as b.
func IsMirrored(b []byte) bool {
	b = MirrorsOf(b)
	return len(b) >= mirroredHeader && b[0] == versionMirrored
}

// IsUnsettled is Unsettled of the layout that Append has encoded as b.
func IsUnsettled(b []byte) bool { return IsMirrored(b) && MirrorsOf(b)[1] != 0 }

// PrimariesOf returns the part of an encoded layout that a client without wire.FeatureMirror can decode. It is good for glimpses alone.
func PrimariesOf(b []byte) []byte {
	if IsMirrored(b) {
		b = MirrorsOf(b)
		if n := uint64(binary.LittleEndian.Uint32(b[2:])); n <= uint64(len(b)-mirroredHeader) {
			return b[mirroredHeader:][:n]
		}
	}
	return b
}

func (l *Layout) appendMirrored(b []byte) []byte {
	at := len(b)
	b = l.appendPrimaries(append(b, versionMirrored, 0, 0, 0, 0, 0))
	if l.Unsettled {
		b[at+1] = 1
	}
	binary.LittleEndian.PutUint32(b[at+2:], uint32(len(b)-at-mirroredHeader))
	for i := range l.Components {
		c := &l.Components[i]
		b = appendUvarints(b, uint64(len(c.Mirrors)))
		for _, m := range c.Mirrors {
			b = append(appendUvarints(b, uint64(m.ID), uint64(m.Flags), uint64(len(m.Pool))), m.Pool...)
		}
		b = appendCopies(b, c.Copies)
	}
	return b
}

func appendCopies(b []byte, copies []Copy) []byte {
	b = appendUvarints(b, uint64(len(copies)))
	for _, o := range copies {
		b = appendUvarints(b, uint64(o.Index), uint64(o.Mirror), uint64(o.State), uint64(o.Since), uint64(o.OST), uint64(o.Object.Group), o.Object.ID)
	}
	return b
}

func appendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// mirrors completes l, whose primaries have been decoded, from the whole encoding.
func (d *decoder) mirrors(l *Layout, whole []byte) {
	d.b = whole[mirroredHeader+len(PrimariesOf(whole)):]
	l.Unsettled = IsUnsettled(whole)
	for i := range l.Components {
		c := &l.Components[i]
		for n := d.uvarint(MaxMirrors); n > 0 && d.err == nil; n-- {
			m := Mirror{ID: uint16(d.uvarint(math.MaxUint16)), Flags: Flags(d.uvarint(math.MaxUint32))}
			m.Pool = string(d.take(int(d.uvarint(MaxPoolName))))
			c.Mirrors = append(c.Mirrors, m)
		}
		c.Copies = d.copies(c.Copies, MaxStripes)
	}
	if d.err == nil && (whole[1] > 1 || !l.Mirrored()) {
		d.err = errors.New("version 3 without mirrors, or with flags that are not known")
	}
}

// copies appends what appendCopies has written to list.
func (d *decoder) copies(list []Copy, maxIndex uint64) []Copy {
	for n := d.uvarint(MaxStripes * MaxCopies); n > 0 && d.err == nil; n-- {
		o := Copy{Index: StripeIndex(d.uvarint(maxIndex)), Mirror: uint16(d.uvarint(math.MaxUint16)), State: CopyState(d.uvarint(uint64(Syncing)))}
		o.Since = uint32(d.uvarint(math.MaxUint32))
		o.OST = OSTIndex(d.uvarint(math.MaxUint32))
		o.Object.Group = uint32(d.uvarint(math.MaxUint32))
		o.Object.ID = d.uvarint(math.MaxUint64)
		list = append(list, o)
	}
	return list
}
