package layout

import (
	"encoding/binary"
	"errors"
	"math"
)

// versionCoded is the first byte of an encoded layout with an erasure code. Numbers are little-endian, uvarint where marked v:
//
//	1   version (4)
//	4   length of the next field
//	…   the layout without codes and seals, in version 3
//	v   Layout.ColdSince
//	    then for each component:
//	    v data stripes of its code, or 0 for none; with a code:
//	    v parity objects, v kind of matrix, v state: 0 open, 1 sealed, 2 coded; unless it is open:
//	    v generation of the seal, v number of its objects, each as a copy of version 3; if it is coded:
//	    v mtime, and for each stripe v length, v blocks, v 1 if it is lost
const (
	versionCoded = 4
	codedHeader  = 5
	// matrixCauchy is the only kind of matrix. Package erasure defines it.
	matrixCauchy = 1
)

// The states of a component with a code.
const (
	stateOpen = iota
	stateSealed
	stateCoded
)

// IsCoded is HasCode of the layout that Append has encoded as b.
func IsCoded(b []byte) bool { return len(b) >= codedHeader && b[0] == versionCoded }

// MirrorsOf returns the part of an encoded layout that a client without wire.FeatureErasure can decode. A coded component has one copy there,
// and must not be written.
func MirrorsOf(b []byte) []byte {
	if IsCoded(b) {
		if n := uint64(binary.LittleEndian.Uint32(b[1:])); n <= uint64(len(b)-codedHeader) {
			return b[codedHeader:][:n]
		}
	}
	return b
}

func (l *Layout) appendCoded(b []byte) []byte {
	at := len(b)
	b = l.appendMirrored(append(b, versionCoded, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(b[at+1:], uint32(len(b)-at-codedHeader))
	b = appendUvarints(b, uint64(l.ColdSince))
	for i := range l.Components {
		c := &l.Components[i]
		b = appendUvarints(b, uint64(c.Code.Data))
		if !c.Code.IsZero() {
			b = c.Seal.append(appendUvarints(b, uint64(c.Code.Parity), matrixCauchy))
		}
	}
	return b
}

func (s *Seal) append(b []byte) []byte {
	switch {
	case s == nil:
		return appendUvarints(b, stateOpen)
	case !s.Coded:
		return appendCopies(appendUvarints(b, stateSealed, uint64(s.Gen)), s.Objects)
	}
	b = appendCopies(appendUvarints(b, stateCoded, uint64(s.Gen)), s.Objects)
	b = appendUvarints(b, uint64(s.MtimeNs))
	for _, shard := range s.Shards {
		lost := uint64(0)
		if shard.Lost {
			lost = 1
		}
		b = appendUvarints(b, shard.Length, shard.Blocks, lost)
	}
	return b
}

// codes completes l, whose mirrors have been decoded, from the whole encoding.
func (d *decoder) codes(l *Layout, whole []byte) {
	d.b = whole[codedHeader+len(MirrorsOf(whole)):]
	l.ColdSince = uint32(d.uvarint(math.MaxUint32))
	for i := range l.Components {
		c := &l.Components[i]
		c.Code.Data = uint8(d.uvarint(MaxCodeData))
		if c.Code.Data == 0 {
			continue
		}
		c.Code.Parity = uint8(d.uvarint(MaxCodeParity))
		if d.uvarint(math.MaxUint8) != matrixCauchy && d.err == nil {
			d.err = errors.New("its erasure code has a matrix that this version does not know")
		}
		c.Seal = d.seal(len(c.Stripes))
	}
	if d.err == nil && !l.HasCode() {
		d.err = errors.New("version 4 without an erasure code")
	}
}

func (d *decoder) seal(stripes int) *Seal {
	state := d.uvarint(stateCoded)
	if state == stateOpen {
		return nil
	}
	s := &Seal{Gen: uint32(d.uvarint(math.MaxUint32)), Coded: state == stateCoded}
	s.Objects = d.copies(nil, 2*MaxStripes)
	if !s.Coded {
		return s
	}
	s.MtimeNs = int64(d.uvarint(math.MaxUint64))
	for range stripes {
		s.Shards = append(s.Shards, Shard{Length: d.uvarint(MaxObjectSize), Blocks: d.uvarint(MaxObjectSize), Lost: d.uvarint(1) == 1})
	}
	return s
}
