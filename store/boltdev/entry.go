package boltdev

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/store"
)

// Entry is what a run of transactions has changed, as puts and deletes. Applying it to any state from Previous to Last
// gives the state of Last. Big-endian:
//
//	 0  8  Previous
//	 8  8  Last
//	16  …  Records
type Entry []byte

const (
	entryFixed = 16
	// recordOverhead is about what a record takes beside its key and value.
	recordOverhead = 6
)

// ErrGap means that an entry follows transactions which the database lacks.
var ErrGap = errors.New("the database is older than the log")

// Valid reports whether the entry is long enough for its other methods.
func (e Entry) Valid() bool { return len(e) >= entryFixed }

// Previous is the transno before the entry's first one.
func (e Entry) Previous() store.Transno { return store.Transno(binary.BigEndian.Uint64(e)) }

// Last is the entry's last transno.
func (e Entry) Last() store.Transno { return store.Transno(binary.BigEndian.Uint64(e[8:])) }

// Records shares the entry's memory.
func (e Entry) Records() Records { return Records(e[entryFixed:]) }

// Records are the table, put and delete records of a backup (backupformat.go). Tables go by name, so that replicas may
// run different versions.
type Records []byte

// Each calls fn for the puts and deletes in order, until that fails. value is nil for a delete. Key and value are valid
// during the call.
func (r Records) Each(fn func(table string, key, value []byte) error) error {
	in := recordReader{in: bufio.NewReaderSize(bytes.NewReader(r), min(len(r), 64<<10))}
	var tables [256]string
	for _, end := in.in.Peek(1); end == nil; _, end = in.in.Peek(1) {
		rec, err := in.next()
		switch {
		case err != nil:
		case rec.kind == recTable:
			tables[rec.table] = string(rec.key)
		case (rec.kind != recPut && rec.kind != recDelete) || tables[rec.table] == "":
			err = fmt.Errorf("boltdev: a record of kind %d for table %d has no place among changes", rec.kind, rec.table)
		default:
			err = fn(tables[rec.table], rec.key, rec.putValue())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type entryWriter struct {
	entry Entry
	named [256]bool
}

func newEntryWriter(previous, last store.Transno, size int) *entryWriter {
	b := make([]byte, 0, entryFixed+size+size/8+512)
	return &entryWriter{entry: binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(previous)), uint64(last))}
}

// add appends a put, or with a nil value a delete.
func (w *entryWriter) add(t store.Table, name string, key, value []byte) {
	if !w.named[t] {
		w.entry = appendTable(w.entry, t, name)
		w.named[t] = true
	}
	if value == nil {
		w.entry = appendDelete(w.entry, t, key)
	} else {
		w.entry = appendPut(w.entry, t, key, value)
	}
}

// tableOf finds a table by its name.
func (d *Device) tableOf(name string) (store.Table, error) {
	t := slices.IndexFunc(d.o.Specs, func(s store.Spec) bool { return s.Name == name })
	if t < 0 {
		return 0, fmt.Errorf("%w: this version has no table %q: upgrade it", ErrFormat, name)
	}
	return store.Table(t), nil
}

// Apply publishes an entry that a majority has flushed, unless the device has it. It waits while the device is crowded
// or short of room. ErrGap and ctx's error leave the device as it was; others stop it. Precondition: nothing else is
// published on the device.
func (d *Device) Apply(ctx context.Context, e Entry) error {
	switch {
	case e.Last() <= d.Last():
		return nil
	case e.Previous() > d.Last():
		return ErrGap
	}
	// As in Throttle: on a full disk, a txg that outgrew the reserve could never be stored.
	if !d.room(true, d.pendingCost()+3*int64(len(e))) {
		if err := d.WaitStored(ctx, d.Last()); err != nil {
			return err
		}
	}
	if err := d.await(ctx, func() bool { return !d.crowded.Load() }); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err.Load() != nil || d.sealed {
		return d.stoppedErr()
	}
	l, n := d.open, e.Last()
	err := e.Records().Each(func(table string, key, value []byte) (err error) {
		step := store.Step{Kind: store.Put, Key: key, Value: value}
		if value == nil {
			step.Kind = store.Delete
		}
		if step.Table, err = d.tableOf(table); err == nil {
			d.mergeLocked(l, n, &step)
		}
		return err
	})
	if err != nil {
		d.stopLocked(fmt.Errorf("log entry of transnos up to %#x: %w", uint64(n), err))
		return d.Err()
	}
	if l.first == 0 {
		l.first = d.Last() + 1
		l.begun = time.Now()
		d.poke()
	}
	d.following = true
	d.publishedLocked(l, n)
	d.done.Store(uint64(n))
	return nil
}
