package boltdev

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// records is what a database holds besides its tables.
type records struct {
	format, starts uint64
	committed      store.Transno
	label          Label
	// restored and rolledBack are nil unless the target has yet to take note of that.
	restored, rolledBack *Restored
	lost                 damages // merged
}

// putRecord stores a record, or removes it if value is nil.
type putRecord func(bucket, key string, value []byte) error

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func putJSON(put putRecord, bucket, key string, v any, present bool) error {
	if !present {
		return put(bucket, key, nil)
	}
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return put(bucket, key, b)
}

// write stores all records.
func (r *records) write(put putRecord) error {
	return errors.Join(
		put(bucketDevice, keyCommitted, number(uint64(r.committed))),
		put(bucketDevice, keyFormat, number(r.format)),
		putJSON(put, bucketDevice, keyRestored, r.restored, r.restored != nil),
		putJSON(put, bucketDevice, keyRolledBack, r.rolledBack, r.rolledBack != nil),
		put(bucketDevice, keyStarts, number(r.starts)),
		putJSON(put, bucketLabel, keyRecord, r.label, true),
		r.writeLost(put))
}

func (r *records) writeLost(put putRecord) error {
	return putJSON(put, bucketLost, keyRecord, r.lost, len(r.lost) > 0)
}

// smallBucket is the good records of a bucket, and what is damaged in it.
type smallBucket struct {
	values map[string][]byte
	damage damages
}

func readBucket(t *boltfile.Tree) (smallBucket, error) {
	b := smallBucket{values: map[string][]byte{}}
	w := boltfile.Walker{
		Record:  func(key, value []byte) bool { b.values[string(key)] = value; return true },
		Damaged: func(d store.Damage, _ *boltfile.Guess) { b.damage = append(b.damage, d) },
	}
	err := w.Walk(t, nil)
	return b, err
}

func (b *smallBucket) malformed(key string) {
	b.damage = append(b.damage, store.Damage{Cause: fmt.Sprintf("record %q of %s is missing or malformed", key, dbName)})
}

func (b *smallBucket) number(key string) uint64 {
	if len(b.values[key]) != 8 {
		b.malformed(key)
		return 0
	}
	return binary.BigEndian.Uint64(b.values[key])
}

// decode leaves v alone if the record is absent and not required.
func (b *smallBucket) decode(key string, v any, required bool) {
	if text := b.values[key]; (text != nil || required) && json.Unmarshal(text, v) != nil {
		b.malformed(key)
	}
}

// Label implements store.Labeled.
func (d *Device) Label() Label { return d.readers.current.Load().label }

// SetLabel implements store.Labeled. It waits for a commit that is under way.
func (d *Device) SetLabel(l Label) error {
	if err := d.fault("label"); err != nil {
		d.stop(fmt.Errorf("label: %w", err))
	}
	return d.change("label", func(r *records) { r.label = l })
}

// RestoredFrom says that the device was restored from a backup, of which time and up to which transno, and that the
// target on it has not taken note yet (TakenNote). On an MDT it also reports what RolledBack does.
func (d *Device) RestoredFrom() (Restored, bool) {
	s := d.readers.current.Load()
	switch {
	case s.restored != nil:
		return *s.restored, true
	case s.rolledBack != nil && s.label.Kind == store.KindMDT:
		return *s.rolledBack, true
	}
	return Restored{}, false
}

// RolledBack says that the database has lost commits that it may have reported, and that the target has not taken note
// yet (TakenNote). Transno is the last one that is left. Made is about when that was committed, or else when the loss
// was found.
func (d *Device) RolledBack() (Restored, bool) {
	if note := d.readers.current.Load().rolledBack; note != nil {
		return *note, true
	}
	return Restored{}, false
}

// TakenNote forgets that the device was restored or rolled back. It is durable when TakenNote returns.
func (d *Device) TakenNote() error {
	return d.change("restored record", func(r *records) {
		r.restored = nil
		r.rolledBack = nil
	})
}

// change changes the records. A failure stops the device.
func (d *Device) change(what string, fn func(*records)) error {
	if d.o.ReadOnly {
		return ErrReadOnly
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	if err := d.Err(); err != nil {
		return err
	}
	err := d.updateLocked(func(w *writer) error {
		fn(&w.records)
		return w.records.write(w.putRecord)
	})
	if err == nil {
		err = d.repeatLocked()
	}
	if err == nil {
		err = d.copy.save(d.readers.current.Load(), false)
	}
	if err != nil {
		d.stop(fmt.Errorf("%s: %w", what, err))
		return d.Err()
	}
	return nil
}
