package record

import (
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
)

// UseWindow is how far below the highest id in use a lower one may still come: creates of one client run in parallel
// and overtake each other, by as many as wait for its slots.
const UseWindow = 2048

// A sequence's record, big-endian; the key is the sequence, 8 bytes:
//
//	 0  1  version (1)
//	 1  1  length of what precedes the use (24)
//	 2  6  0
//	 8 16  uuid of the client that it was given to
//	24  …  use
//
// Key 0 holds the next sequence to hand out: version, 7 zero bytes, sequence.
//
// A use, also the delta of one:
//
//	0  4  highest id in use
//	4  …  bitmap of at most UseWindow bits, without zero bytes at its end: bit i%8 of byte i/8 says that id highest - i
//	      is in use
const (
	seqVersion = 1
	seqAtUse   = 24
	useMin     = 4
	useMax     = useMin + UseWindow/8
)

// Sequence is a sequence's record in memory.
type Sequence struct {
	// Seq is 0 in the record that holds the next sequence, which has no Holder and no Use.
	Seq    fid.Seq
	Holder [16]byte
	Use    Use
}

// Decode reads a record of the sequence table. The error wraps ErrFormat.
func (s *Sequence) Decode(key, v []byte) error {
	if len(key) != 8 || len(v) < 16 || v[0] != seqVersion {
		return fmt.Errorf("%w: sequence of %d and %d bytes", ErrFormat, len(key), len(v))
	}
	*s = (Sequence{Seq: fid.Seq(binary.BigEndian.Uint64(key))})
	if s.Seq == 0 {
		return nil
	}
	if len(v) < seqAtUse+useMin || len(v) > seqAtUse+useMax {
		return fmt.Errorf("%w: sequence %#x of %d bytes", ErrFormat, uint64(s.Seq), len(v))
	}
	s.Holder = [16]byte(v[8:])
	s.Use.decode(v[seqAtUse:])
	return nil
}

// Encode returns the key and the value of a sequence that a client holds.
func (s *Sequence) Encode() (key, v []byte) {
	v = append([]byte{seqVersion, seqAtUse, 7: 0}, s.Holder[:]...)
	return AppendSequenceKey(nil, s.Seq), s.Use.AppendTo(v)
}

// AppendSequenceKey appends the 8 bytes of a sequence's key to b.
func AppendSequenceKey(b []byte, s fid.Seq) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(s))
}

// EncodeNextSequence returns the key and the value of the record that says which sequence is handed out next.
func EncodeNextSequence(next fid.Seq) (key, v []byte) {
	return AppendSequenceKey(nil, 0), AppendSequenceKey([]byte{seqVersion, 7: 0}, next)
}

// NextSequence is the lowest sequence that a record of the sequence table, damaged or not, leaves free to hand out; 0 if it does not tell.
func NextSequence(key, v []byte) fid.Seq {
	if len(key) != 8 || len(v) < 16 {
		return 0
	}
	if s := fid.Seq(binary.BigEndian.Uint64(key)); s != 0 {
		return s + 1
	}
	return fid.Seq(binary.BigEndian.Uint64(v[8:]))
}

// Use says which object ids of a sequence name inodes, or once did: an id is never used twice.
type Use struct {
	High uint32
	bits [UseWindow / 64]uint64
}

// decode reads what AppendTo wrote.
// Precondition: useMin <= len(b) <= useMax.
func (u *Use) decode(b []byte) {
	u.High = binary.BigEndian.Uint32(b)
	u.bits = [UseWindow / 64]uint64{}
	for i, c := range b[useMin:] {
		u.bits[i/8] |= uint64(c) << (i % 8 * 8)
	}
}

// AppendTo appends the stored form of u to b.
func (u *Use) AppendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, u.High)
	words := len(u.bits)
	for words > 0 && u.bits[words-1] == 0 {
		words--
	}
	for _, w := range u.bits[:words] {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	for words > 0 && b[len(b)-1] == 0 {
		b = b[:len(b)-1]
	}
	return b
}

// Has reports whether id must not be used: it is taken, or Behind.
func (u *Use) Has(id uint32) bool {
	if id > u.High {
		return false
	}
	d := u.High - id
	return d >= UseWindow || u.bits[d/64]&(1<<(d%64)) != 0
}

// Behind reports whether id is so far below the highest one that nobody knows whether it is in use.
func (u *Use) Behind(id uint32) bool { return id <= u.High && u.High-id >= UseWindow }

// Add marks id.
func (u *Use) Add(id uint32) {
	if id > u.High {
		u.shift(id - u.High)
		u.High = id
	}
	if d := u.High - id; d < UseWindow {
		u.bits[d/64] |= 1 << (d % 64)
	}
}

// Remove takes id's mark back; the highest id stays.
func (u *Use) Remove(id uint32) {
	if d := u.High - id; id <= u.High && d < UseWindow {
		u.bits[d/64] &^= 1 << (d % 64)
	}
}

// shift moves every mark n ids further from the highest one.
func (u *Use) shift(n uint32) {
	if n >= UseWindow {
		u.bits = [UseWindow / 64]uint64{}
		return
	}
	words, bits := int(n/64), n%64
	for i := len(u.bits) - 1; i >= 0; i-- {
		var v uint64
		if i >= words {
			v = u.bits[i-words] << bits
			if i > words && bits > 0 {
				v |= u.bits[i-words-1] >> (64 - bits)
			}
		}
		u.bits[i] = v
	}
}

// join marks all that v marks.
func (u *Use) join(v Use) {
	if v.High > u.High {
		*u, v = v, *u
	}
	v.shift(u.High - v.High)
	for i := range u.bits {
		u.bits[i] |= v.bits[i]
	}
}

// UseMerger merges the uses of a sequence.
type UseMerger struct{}

// Combine implements store.Merger.
func (UseMerger) Combine(dst, a, b []byte) []byte {
	var u, v Use
	u.decode(a)
	v.decode(b)
	u.join(v)
	return u.AppendTo(dst)
}

// Apply implements store.Merger. A sequence whose record is gone stays gone.
func (UseMerger) Apply(dst, base, delta []byte) []byte {
	if len(base) < seqAtUse+useMin {
		return append(dst, base...)
	}
	var u, v Use
	u.decode(base[seqAtUse:])
	v.decode(delta)
	u.join(v)
	return u.AppendTo(append(dst, base[:seqAtUse]...))
}
