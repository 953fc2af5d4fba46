package boltdev

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
	bolt "go.etcd.io/bbolt"
)

// writer is one write transaction of the database. It changes nothing but the next state, so it can be given up and
// repeated.
type writer struct {
	*state   // the next one
	tx       *bolt.Tx
	before   *state
	values   arena
	progress *activity
	// checked is the pages that guards have found sound, and dropped the damage that they have removed.
	checked     boltfile.Checked
	dropped     damages
	lostChanged bool
}

// open returns a guard for a bucket, which it creates if need be.
func (w *writer) open(t *boltfile.Tree, table string) (*guard, error) {
	g := &guard{w: w, table: table, pages: boltfile.NewGuard(t, &w.checked)}
	g.name = t.Name
	if _, err := t.Root(); err != nil {
		return nil, g.unsound()
	}
	var err error
	g.sink, err = openSink(w.tx, t.Name, w.summed, &w.values)
	return g, err
}

// openTable is open for a table.
func (w *writer) openTable(t store.Table) (*guard, error) {
	tb := &w.before.tables[t]
	g, err := w.open(&tb.Tree, tb.table)
	if err == nil {
		g.pages.CacheHeight(&w.before.heights[t])
	}
	return g, err
}

func (w *writer) putRecord(bucket, key string, value []byte) error {
	t := w.before.bucket(bucket)
	if value == nil && t.Header == nil {
		return nil
	}
	g, err := w.open(t, "")
	if err != nil {
		return err
	}
	return g.set([]byte(key), value)
}

func (w *writer) setLost(lost damages) {
	w.lost = lost
	w.lostChanged = true
}

// finish stores the lost ranges if they have changed.
func (w *writer) finish() error {
	if lost := w.lost.without(w.inBacklog); len(lost) < len(w.lost) {
		w.setLost(lost)
	}
	if len(w.dropped) > 0 {
		w.repairs++
	}
	if !w.lostChanged {
		return nil
	}
	return w.writeLost(w.putRecord)
}

// checkMerges follows the transaction's last change.
func (w *writer) checkMerges() error {
	if !w.checked.MergesAreSafe() {
		return fmt.Errorf("%w: two pointers lead to one page", errUnsound)
	}
	return nil
}

// maxRebuilds is how often one transaction may rebuild the database before the disk counts as hopeless.
const maxRebuilds = 2

// updateLocked runs a write transaction and makes its result the current state. If that meets a damaged page, it
// rebuilds the database and calls fn again. After an error nothing more is written. Precondition: writeMu is held.
func (d *Device) updateLocked(fn func(*writer) error) error {
	if d.writeFailed {
		return d.stoppedErr()
	}
	err := d.tryUpdateLocked(fn)
	for n := 0; n < maxRebuilds && errors.Is(err, errUnsound); n++ {
		if err = d.mustRebuildLocked(err); err == nil {
			err = d.tryUpdateLocked(fn)
		}
	}
	d.writeFailed = err != nil
	return err
}

func (d *Device) tryUpdateLocked(fn func(*writer) error) error {
	before, db := d.readers.current.Load(), d.db.Load()
	w := &writer{state: before.successor(), before: before, progress: &d.commits}
	if err := d.transact(w, fn); err != nil {
		before.unpin()
		return err
	}
	if err := w.loadCommit(*before.pages, before.meta.TxID+1); err != nil {
		return err
	}
	stats := db.Stats()
	d.freeBytes.Store(int64(stats.FreePageN+stats.PendingPageN) * pageBytes)
	d.copy.noteCommit(w.state)
	d.showLocked(w.state)
	d.repeated = false
	if len(w.dropped) > 0 {
		d.tail.Load().fail(clone(&w.dropped[0]))
		d.removed(w.dropped, false)
	}
	return nil
}

// transact runs and commits the transaction of bbolt. That panics or faults, if at all, before it writes.
func (d *Device) transact(w *writer, fn func(*writer) error) error {
	if err := unsoundOnPanic(func() error { return w.before.checkRoot(w.before.pages) }); err != nil {
		return fmt.Errorf("%w: %w", errUnsound, err)
	}
	_, _ = w.before.pages.Read(0, 2) // bbolt looks at the older meta page too.
	db := d.db.Load()
	d.broken = true // unless Update returns
	return unsoundOnPanic(func() error {
		err := db.Update(func(tx *bolt.Tx) (err error) {
			// Only now, or the pages that the last commit has freed could not be used by this one.
			if w.before.pin, err = db.Begin(false); err != nil {
				return err
			}
			w.tx = tx
			if err := unsoundOnPanic(func() error { return fn(w) }); err != nil {
				return err
			}
			if err := unsoundOnPanic(w.finish); err != nil {
				return err
			}
			return unsoundOnPanic(w.checkMerges)
		})
		d.broken = false
		return err
	})
}

// unsoundOnPanic turns a panic or a fault of fn into errUnsound.
func unsoundOnPanic(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", errUnsound, r)
		}
	}()
	return fn()
}

// loadCommit completes a state from the commit that has just been written.
func (s *state) loadCommit(pages boltfile.Pager, txid uint64) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
		if err != nil {
			err = fmt.Errorf("%w: what was just written is not there: %w", ErrCorrupt, err)
		}
	}()
	pages.Count = 2
	p, err := pages.Read(txid%2, 1)
	if err != nil {
		return err
	}
	m, ok := boltfile.ParseMeta(p)
	if !ok || m.TxID != txid {
		return boltfile.FlawHeader
	}
	return s.load(pages, m)
}

// checkRoot compares the state with the pages that every transaction of bbolt relies on.
func (s *state) checkRoot(pages *boltfile.Pager) error {
	p, err := pages.Read(s.meta.TxID%2, 1)
	if err == nil {
		if m, ok := boltfile.ParseMeta(p); !ok || m != s.meta {
			err = boltfile.FlawHeader
		}
	}
	if err != nil {
		return fmt.Errorf("the newer meta page of %s %w", dbName, err)
	}
	if p, err = pages.Read(s.meta.Freelist, 1); err == nil && !bytes.HasPrefix(s.freePages, p[:boltfile.PageHeaderBytes]) {
		err = boltfile.FlawHeader
	}
	if err != nil {
		return fmt.Errorf("the list of free pages of %s %w", dbName, err)
	}
	c, _, err := boltfile.ReadCatalog(pages, s.meta.Root)
	if err == nil && !bytes.Equal(c, s.catalog) {
		err = boltfile.FlawLayout
	}
	if err != nil {
		return fmt.Errorf("the root page of %s %w", dbName, err)
	}
	return nil
}

// repeatLocked commits once more without a change, so that either meta page can be lost without harm. Precondition:
// writeMu is held.
func (d *Device) repeatLocked() error {
	err := d.updateLocked(func(w *writer) error { return w.putRecord(bucketDevice, keyCommitted, number(uint64(w.committed))) })
	d.repeated = err == nil
	return err
}

// showLocked makes a state the current one. Precondition: writeMu is held.
func (d *Device) showLocked(s *state) {
	d.readers.show(s)
	d.updateMetrics(s)
}

func (d *Device) updateMetrics(s *state) {
	size := 0
	for i := range s.tables {
		size += s.tables[i].bytes
	}
	d.journalBytes.Store(int64(size))
	d.dbBytes.Store(int64(s.meta.Pages) * pageBytes)
}
