package boltfile

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/bits"
)

// SumBytes is the size of the checksum that ends a stored value since format 4: the crc32c of the bucket's name, the
// key and the value, big-endian.
//
// A tombstone has no value, and the checksum's complement. It says that a key in a lost range is known to be absent.
//
// The device's record "format" has no checksum, so that every program can read it.
const SumBytes = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum is the crc32c of b.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// IsFormatRecord reports whether a record is the one without a checksum.
func IsFormatRecord(bucket string, key []byte) bool {
	return bucket == FormatBucket && string(key) == FormatKey
}

// Record returns an element of a leaf if it passes its checksum. The value is nil for a tombstone, and only then.
func (t *Tree) Record(p Page, i int) (key, value []byte, ok bool) {
	k, v, end := p.Extent(i)
	if end > len(p) || k == v || p.flags(i) != 0 {
		return nil, nil, false
	}
	key = p[k:v:v]
	if !t.Summed {
		return key, p[v:end:end], i+1 == p.Count() || p.follows(i+1)
	}
	if at := end - SumBytes; at >= v {
		sum := crc32.Update(t.seed, castagnoli, p[k:at])
		stored := binary.BigEndian.Uint32(p[at:])
		if stored == sum {
			return key, p[v:at:at], true
		}
		if stored == ^sum && at == v {
			return key, nil, true
		}
	}
	return key, p[v:end:end], IsFormatRecord(t.Name, key)
}

// Guess is what a damaged record was, if only one of its bytes has changed. Other damage looks like that once in 16
// million times for each byte of the record, so a guess is not good enough to be served.
type Guess struct {
	Key, Value []byte
	OneBit     bool
}

// guess looks for the one byte that makes an element fail its checksum, and returns nil if there is none.
func (t *Tree) guess(p Page, i int) *Guess {
	k, v, end := p.Extent(i)
	if !t.Summed || end > len(p) || k == v || end-v < SumBytes || !p.follows(i) {
		return nil
	}
	b := bytes.Clone(p[k : end-SumBytes])
	g := &Guess{Key: b[: v-k : v-k], Value: b[v-k:]}
	diff := crc32.Update(t.seed, castagnoli, b) ^ binary.BigEndian.Uint32(p[end-SumBytes:])
	if diff>>(bits.TrailingZeros32(diff)&^7) <= 0xff { // The byte is one of the checksum's.
		g.OneBit = bits.OnesCount32(diff) == 1
		return g
	}
	// A crc is linear. Run backwards, the difference shrinks to one byte where that byte entered.
	for at := len(b) - 1; at >= 0; at-- {
		for range 8 {
			if diff>>31 != 0 {
				diff = (diff^crc32.Castagnoli)<<1 | 1
			} else {
				diff <<= 1
			}
		}
		if diff <= 0xff {
			b[at] ^= byte(diff)
			g.OneBit = bits.OnesCount32(diff) == 1
			return g
		}
	}
	return nil
}

// NameTag is what a bucket has as its sequence number since format 4. Without it a table whose name is damaged would
// look empty.
func NameTag(name []byte) uint64 { return 1<<32 | uint64(Checksum(name)) }

// RecordSum is the checksum of a record, or of a tombstone if value is nil. seed is the Checksum of the bucket's name.
func RecordSum(seed uint32, key, value []byte) uint32 {
	sum := crc32.Update(crc32.Update(seed, castagnoli, key), castagnoli, value)
	if value == nil {
		return ^sum
	}
	return sum
}
