package boltdev

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
	bolt "go.etcd.io/bbolt"
)

// Slice is the records in [From, To) of a table, as the database held them at Transno. A nil To is the table's end.
type Slice struct {
	Table    string
	From, To []byte
	Transno  store.Transno
	Records  Records `json:"-"`
}

// ReadSlice reads the beginning of a range, about 1 MiB at most. It fails with store.ErrDamaged where records may be
// missing.
func (d *Device) ReadSlice(table string, from, to []byte) (Slice, error) {
	t, err := d.tableOf(table)
	if err != nil {
		return Slice{}, err
	}
	r, err := d.readers.take()
	if err != nil {
		return Slice{}, err
	}
	defer d.readers.give(r)
	out := Slice{Table: table, From: from, To: to, Transno: r.committed, Records: appendTable(nil, 0, table)}
	var s stored
	for err = s.start(d, r, t, span{from, to}); err == nil && s.key != nil && boltfile.Below(s.key, to); err = s.step() {
		if s.value == nil {
			continue
		}
		if len(out.Records) >= sliceBytes {
			out.To = bytes.Clone(s.key)
			break
		}
		out.Records = appendPut(out.Records, 0, s.key, s.value)
	}
	if len(s.damage) > 0 {
		return out, clone(&s.damage[0])
	}
	return out, err
}

// Receiver builds a database from the slices of another device, and the log entries that were committed while those
// were read. Until Install the directory's own database, if it has one, is untouched and may be open.
type Receiver struct {
	o Options
	b *builder
	// oldest is the transno that every key has reached, newest the highest that any has.
	oldest, newest store.Transno
	begun          bool
	unflushed      int
}

// NewReceiver begins a database in o.Dir. Close it.
func NewReceiver(o Options) (_ *Receiver, err error) {
	if o.dir, err = openDataDir(o.Dir); err != nil {
		return nil, err
	}
	b, err := newBuilder(o.dir, receivedName, 0, true)
	if err != nil {
		return nil, errors.Join(err, o.dir.Close())
	}
	return &Receiver{o: o.withDefaults(), b: b}, nil
}

// AddSlice adds a slice. All of them come before the first Apply.
func (r *Receiver) AddSlice(s Slice) error {
	if !r.begun || s.Transno < r.oldest {
		r.oldest = s.Transno
		r.begun = true
	}
	r.newest = max(r.newest, s.Transno)
	return r.add(s.Records)
}

// Apply adds a log entry, unless every slice had it. It fails with ErrGap if an earlier one is missing.
func (r *Receiver) Apply(e Entry) error {
	switch {
	case e.Last() <= r.oldest:
		return nil
	case e.Previous() > r.oldest:
		return ErrGap
	}
	r.oldest = e.Last()
	r.b.fill = bolt.DefaultFillPercent
	return r.add(e.Records())
}

func (r *Receiver) add(records Records) error {
	if availBytes(r.o.Dir) < r.o.Reserve {
		return fmt.Errorf("%w: make room on the disk of %s", store.ErrNoSpace, r.o.Dir)
	}
	err := records.Each(func(table string, key, value []byte) error { return r.b.set(bucketOf(table), key, value, nil) })
	r.unflushed += len(records)
	if err == nil && r.unflushed >= backupSyncBytes {
		r.unflushed = 0
		err = r.b.db.Sync()
	}
	return err
}

// Bytes is the size of the database so far.
func (r *Receiver) Bytes() int64 { return r.b.sizeBytes }

// Consistent reports whether the entries have brought all slices to one transno.
func (r *Receiver) Consistent() bool { return r.oldest >= r.newest }

// Install replaces the directory's database. A crash leaves the old one or the new one.
// Precondition: Consistent, and no device has the directory open.
func (r *Receiver) Install(label Label) error {
	err := r.b.finish(&records{
		format: formatVersion, starts: uint64(r.oldest) >> store.CountBits, committed: r.oldest, label: label,
	}, 0)
	if err == nil { // meta.copy describes the old database.
		err = errors.Join(r.o.dir.removeFile(copyName), makeObjectsDir(r.o.dir))
	}
	if err == nil {
		err = r.b.rename()
	}
	if err != nil {
		return err
	}
	return errors.Join(r.o.dir.removeFile(damagedName), r.o.dir.sync())
}

// Close removes the database unless it was installed.
func (r *Receiver) Close() error { return errors.Join(r.b.discard(), r.o.dir.Close()) }

// LacksDatabase reports whether a data directory has no database file, although a device may still have that open.
func LacksDatabase(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, dbName))
	return errors.Is(err, os.ErrNotExist)
}
