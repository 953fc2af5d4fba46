package ofd

import (
	"encoding/binary"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// The tables of Specs. On the device they follow the two that every target has.
const (
	// TableObjects has the records (record.go).
	TableObjects store.Table = iota + 2
	// TableMarks has the write-intent marks (mark.go), keyed as TableObjects is.
	TableMarks
	// TableGroups has the last id and the fresh range of each group (groups.go).
	TableGroups
	// TableUsage has what each user, group and project is charged (accounting.go).
	TableUsage
	// TableMeta has the state of the last commit (meta.go). The caller may add keys of its own.
	TableMeta
	// TableLimited is the caller's.
	TableLimited
	// TableSums has the checksums (segment.go).
	TableSums
	// TableUnsummed lists objects with blocks that lack a checksum, which a scrub reads first. It is keyed as TableObjects
	// is. The id 0 stands for all objects that an older format has left.
	TableUnsummed
)

const sumsTableName = "sums"

// Specs are the tables from TableObjects on.
func Specs() []store.Spec {
	return []store.Spec{
		{Name: "objects"},
		{Name: "hot"},
		{Name: "groups"},
		{Name: "usage", Merger: sumMerger{}},
		{Name: "ost_meta"},
		{Name: "limited"},
		{Name: sumsTableName, Ascending: true},
		{Name: "unsummed"},
	}
}

// tableVersion is the first byte of every value that has no version of its own.
const tableVersion = 1

// versionOnly is the value of a key that only has to exist.
var versionOnly = []byte{tableVersion}

// PublishFunc enters a transaction into a store, as store.KV.Publish does. It does not wait for the disk.
type PublishFunc func(kv store.KV, tx *store.Tx) (store.Transno, error)

// tables is the database of the device.
type tables struct {
	dev       store.Device
	publishTo PublishFunc

	// mu is held while a transaction with records, marks or checksums is built and published. Without it, an older state of
	// an object could be published after a newer one.
	mu  sync.Mutex
	env *env.Env // guarded by mu
}

func newTables(dev store.Device, publish PublishFunc) *tables {
	return &tables{dev: dev, publishTo: publish, env: env.New()}
}

func (t *tables) publish(tx *store.Tx) (store.Transno, error) { return t.publishTo(t.dev, tx) }

// beginLocked begins a transaction in the tables' own Env.
func (t *tables) beginLocked() (*store.Tx, *env.Env) {
	t.env.Reset()
	return t.dev.Begin(t.env), t.env
}

// saveLocked publishes an object's record.
// Precondition: t.mu and ob.mu are held.
func (t *tables) saveLocked(e *env.Env, ob *Object) (store.Transno, error) {
	tx := t.dev.Begin(e)
	ob.putRecordLocked(tx, e)
	return t.publish(tx)
}

// editRecord changes an object's record and publishes it. edit runs with ob.mu held.
// Precondition: ob.io is held.
func (t *tables) editRecord(e *env.Env, ob *Object, edit func(*record)) (store.Transno, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	edit(&ob.rec)
	return t.saveLocked(e, ob)
}

// remove publishes the removal of one key.
func (t *tables) remove(e *env.Env, table store.Table, key []byte) error {
	tx := t.dev.Begin(e)
	tx.Delete(table, key)
	_, err := t.publish(tx)
	return err
}

// listUnsummed enters an object into TableUnsummed.
func (t *tables) listUnsummed(e *env.Env, id fid.ObjectID) error {
	tx := t.dev.Begin(e)
	tx.Put(TableUnsummed, objectKey(e, id), versionOnly)
	_, err := t.publish(tx)
	return err
}

// firstObject finds the first object, starting at from, that has a readable key in a table.
func (t *tables) firstObject(table store.Table, from fid.ObjectID) (id fid.ObjectID, found bool, err error) {
	keys := store.Range{Table: table, From: from.AppendKey(nil)}
	err = store.ScanReadable(t.dev, env.New(), keys, func(k, _ []byte) bool {
		id, found = ParseObjectKey(k)
		return !found
	}, skipDamage)
	return id, found, err
}

// skipDamage lets store.ScanReadable go on behind a damaged range.
func skipDamage(*store.Damage) bool { return true }

func objectKey(e *env.Env, id fid.ObjectID) []byte {
	return id.AppendKey(e.Alloc(fid.ObjectKeySize)[:0])
}

// ParseObjectKey reads a key of TableObjects, TableMarks or TableUnsummed.
func ParseObjectKey(k []byte) (id fid.ObjectID, ok bool) {
	if len(k) != fid.ObjectKeySize {
		return fid.ObjectID{}, false
	}
	id, err := fid.ObjectFromKey(k)
	return id, err == nil
}

// objectAtKey returns the object whose key is k, cut or padded with zeros to the length of one.
func objectAtKey(k []byte) fid.ObjectID {
	var key [fid.ObjectKeySize]byte
	copy(key[:], k)
	id, _ := ParseObjectKey(key[:])
	return id
}

// uint64At reads 8 big-endian bytes, or returns 0 if b ends before them.
func uint64At(b []byte, at int) uint64 {
	if len(b) < at+8 {
		return 0
	}
	return binary.BigEndian.Uint64(b[at:])
}
