package boltdev

import (
	"encoding/binary"

	"github.com/strakefs/strake/store/internal/boltfile"
	bolt "go.etcd.io/bbolt"
)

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
		err = b.SetSequence(boltfile.NameTag([]byte(name)))
	}
	return sink{b, name, boltfile.Checksum([]byte(name)), summed, values}, err
}

// put stores a copy of value, or a tombstone if that is nil.
func (s *sink) put(key, value []byte) error {
	if !s.summed || boltfile.IsFormatRecord(s.name, key) {
		return s.Put(key, s.values.keep(value))
	}
	sum := boltfile.RecordSum(s.seed, key, value)
	b := s.values.bytes(len(value) + boltfile.SumBytes)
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
