package boltdev

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/bits"

	bolt "go.etcd.io/bbolt"
)

// Since format 4 a stored value ends with a checksum: the crc32c of the bucket's name, the key and the value, big-endian.
//
// A tombstone has no value, and the checksum's complement. It says that a key in a lost range is known to be absent.
//
// The device's record "format" has no checksum, so that every program can read it.
const sumBytes = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func isFormatRecord(bucket string, key []byte) bool {
	return bucket == bucketDevice && string(key) == keyFormat
}

// record returns an element of a leaf if it passes its checksum. The value is nil for a tombstone, and only then.
func (t *tree) record(p page, i int) (key, value []byte, ok bool) {
	k, v, end := p.extent(i)
	if end > len(p) || k == v || p.flags(i) != 0 {
		return nil, nil, false
	}
	key = p[k:v:v]
	if !t.summed {
		return key, p[v:end:end], i+1 == p.count() || p.follows(i+1)
	}
	if at := end - sumBytes; at >= v {
		sum, stored := crc32.Update(t.seed, castagnoli, p[k:at]), binary.BigEndian.Uint32(p[at:])
		if stored == sum {
			return key, p[v:at:at], true
		}
		if stored == ^sum && at == v {
			return key, nil, true
		}
	}
	return key, p[v:end:end], isFormatRecord(t.name, key)
}

// guess is what a damaged record was, if only one of its bytes has changed. Other damage looks like that once in 16 million times for each
// byte of the record, so a guess is not good enough to be served.
type guess struct {
	key, value []byte
	oneBit     bool
}

// guess looks for the one byte that makes an element fail its checksum, and returns nil if there is none.
func (t *tree) guess(p page, i int) *guess {
	k, v, end := p.extent(i)
	if !t.summed || end > len(p) || k == v || end-v < sumBytes || !p.follows(i) {
		return nil
	}
	b := bytes.Clone(p[k : end-sumBytes])
	g := &guess{key: b[: v-k : v-k], value: b[v-k:]}
	diff := crc32.Update(t.seed, castagnoli, b) ^ binary.BigEndian.Uint32(p[end-sumBytes:])
	if diff>>(bits.TrailingZeros32(diff)&^7) <= 0xff { // The byte is one of the checksum's.
		g.oneBit = bits.OnesCount32(diff) == 1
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
			g.oneBit = bits.OnesCount32(diff) == 1
			return g
		}
	}
	return nil
}

// sink writes the records of one bucket in a transaction of bbolt.
type sink struct {
	*bolt.Bucket
	name   string
	seed   uint32
	summed bool
	values *arena // bbolt keeps a value until the transaction ends
}

// openSink opens a bucket, and creates it if it is missing.
func openSink(tx *bolt.Tx, name string, summed bool, values *arena) (sink, error) {
	b, err := tx.CreateBucketIfNotExists([]byte(name))
	if err == nil && summed && b.Sequence() == 0 {
		err = b.SetSequence(nameTag([]byte(name)))
	}
	return sink{b, name, checksum([]byte(name)), summed, values}, err
}

// nameTag is what a bucket has as its sequence number since format 4. Without it a table whose name is damaged would look empty.
func nameTag(name []byte) uint64 { return 1<<32 | uint64(checksum(name)) }

// put stores a copy of value, or a tombstone if that is nil.
func (s *sink) put(key, value []byte) error {
	if !s.summed || isFormatRecord(s.name, key) {
		return s.Put(key, s.values.keep(value))
	}
	sum := crc32.Update(crc32.Update(s.seed, castagnoli, key), castagnoli, value)
	if value == nil {
		sum = ^sum
	}
	b := s.values.bytes(len(value) + sumBytes)
	binary.BigEndian.PutUint32(b[copy(b, value):], sum)
	return s.Put(key, b)
}

// set stores value, or removes the key if that is nil. Inside the table's lost ranges a removal leaves a tombstone.
func (s *sink) set(key, value []byte, lost damages) error {
	if value == nil && lost.covering(key) == nil {
		return s.Delete(key)
	}
	return s.put(key, value)
}
