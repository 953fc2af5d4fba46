package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
)

// ErrDamaged means that stored bytes fail their checksum or cannot be read. The device goes on serving everything else.
var ErrDamaged = errors.New("store: damaged on disk")

// Damage is the error of a Get or Scan that has met records it cannot vouch for. It wraps ErrDamaged.
//
// The keys in [From, To) may have lost records. A key in that range that is read without an error is right. A Put or Delete of a
// damaged key works, and makes that key readable again. A delta on a damaged key leaves the key damaged.
type Damage struct {
	// Table is the table's name, or empty for damage outside the tables.
	Table string
	// From and To belong to the Damage. A nil To is the table's end.
	From, To []byte
	// Cause says what is wrong, for people.
	Cause string
}

func (d *Damage) Error() string {
	if d.Table == "" {
		return "damaged database: " + d.Cause
	}
	return fmt.Sprintf("damaged records in table %s from key %x: %s", d.Table, d.From, d.Cause)
}

func (d *Damage) Unwrap() error { return ErrDamaged }

// Covers reports whether key lies in the damaged range.
func (d *Damage) Covers(key []byte) bool {
	return bytes.Compare(d.From, key) <= 0 && (d.To == nil || bytes.Compare(key, d.To) < 0)
}

// Range is the keys in [From, To) of a table. A nil To is the table's end.
type Range struct {
	Table    Table
	From, To []byte
}

// Verifier is a device whose tables have checksums.
type Verifier interface {
	// ScanReadable is Scan that goes on behind damage. It calls damaged, in key order, for each Damage that overlaps the range, and
	// ends when fn or damaged returns false.
	ScanReadable(e *env.Env, keys Range, fn func(key, value []byte) bool, damaged func(*Damage) bool) error
	// Verify reads the next few MiB of the database from the disk, and adds what is wrong to Damaged. A pass begins with a nil
	// cursor and is complete when next is nil. A cursor stays valid across restarts.
	Verify(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error)
	// VerifyBytes is about how much one pass of Verify reads.
	VerifyBytes() int64
	// Damaged lists the damage that is known and has not been overwritten or repaired since. It does not wait for the disk.
	Damaged() []Damage
}

// ScanReadable is Verifier.ScanReadable for any device. One without checksums reports no damage.
func ScanReadable(kv KV, e *env.Env, keys Range, fn func(key, value []byte) bool, damaged func(*Damage) bool) error {
	if v, ok := kv.(Verifier); ok {
		return v.ScanReadable(e, keys, fn, damaged)
	}
	return kv.Scan(e, keys.Table, keys.From, keys.To, fn)
}
