package mdd

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// BeginCompound is Begin for a transaction of many operations: reads of inodes, entries and data see its earlier steps. The caller sets Now,
// Cred and Job before each operation.
func (t *Txn) BeginCompound(by Origin) {
	t.Begin(by)
	if t.compound.values == nil {
		t.compound.values = map[stepKey][]byte{}
	}
	clear(t.compound.values)
	t.compound.KV = t.NS.KV
	t.compound.t = t
	t.compound.indexed = 0
}

// reader is the store as the transaction sees it, for the keys of inode f.
func (t *Txn) reader(f fid.FID) reader {
	if !t.NS.Has(f) {
		return foreign{t}
	}
	if f.IsAlias() {
		return aliases{t}
	}
	if t.compound.KV != nil {
		return &t.compound
	}
	return t.NS.KV
}

// stepKey is a key of a table whose keys have one length, padded with zeros.
type stepKey struct {
	table store.Table
	key   [record.DirentKeySize]byte
}

func stepKeyOf(table store.Table, key []byte) stepKey {
	k := stepKey{table: table}
	copy(k.key[:], key)
	return k
}

// compound is a store with the steps of an unpublished transaction laid over it. KV is nil outside of a compound transaction.
type compound struct {
	store.KV
	t *Txn
	// values has the results of the first indexed steps. That of a deleted key is empty.
	values  map[stepKey][]byte
	indexed int
}

// index enters the steps that were added since its last call.
func (c *compound) index(e *env.Env) error {
	for tables := &c.t.NS.Tables; c.indexed < len(c.t.Tx.Steps); c.indexed++ {
		s := &c.t.Tx.Steps[c.indexed]
		if s.Table != tables.Inode && s.Table != tables.Dirent && s.Table != tables.Data {
			continue
		}
		value := s.Value
		if s.Kind == store.Delta {
			base, err := c.lookup(e, s.Table, s.Key)
			if err != nil && !errors.Is(err, store.ErrNotFound) {
				return err
			}
			value = record.InodeMerger{}.Apply(e.Alloc(len(base))[:0], base, value)
		}
		c.values[stepKeyOf(s.Table, s.Key)] = value
	}
	return nil
}

// hasChanged reports whether a step before the last read has changed an inode. It is false outside of a compound transaction.
func (c *compound) hasChanged(f fid.FID) bool {
	if c.KV == nil {
		return false
	}
	_, changed := c.values[stepKeyOf(c.t.NS.Tables.Inode, c.t.key(f))]
	return changed
}

func (c *compound) lookup(e *env.Env, table store.Table, key []byte) ([]byte, error) {
	switch value, changed := c.values[stepKeyOf(table, key)]; {
	case !changed:
		return c.KV.Get(e, table, key)
	case len(value) == 0:
		return nil, store.ErrNotFound
	default:
		return value, nil
	}
}

// Get implements store.KV.
func (c *compound) Get(e *env.Env, table store.Table, key []byte) ([]byte, error) {
	if err := c.index(e); err != nil {
		return nil, err
	}
	return c.lookup(e, table, key)
}

// Scan implements store.KV for a small range of entries, such as the names of one hash.
func (c *compound) Scan(e *env.Env, table store.Table, from, to []byte, fn func(key, value []byte) bool) error {
	found := map[string][]byte{}
	err := errors.Join(c.index(e), c.KV.Scan(e, table, from, to, func(key, value []byte) bool {
		found[string(key)] = bytes.Clone(value)
		return true
	}))
	if err != nil {
		return err
	}
	for k, value := range c.values {
		if k.table == table && bytes.Compare(k.key[:], from) >= 0 && bytes.Compare(k.key[:], to) < 0 {
			found[string(k.key[:])] = value
		}
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		if len(found[key]) > 0 && !fn([]byte(key), found[key]) {
			break
		}
	}
	return nil
}
