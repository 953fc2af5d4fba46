package boltdev

import (
	"fmt"
	"time"

	"github.com/strakefs/strake/store"
)

// committer is the one goroutine that writes the database. It ends when the device stops, or is closing and everything
// is on disk.
func (d *Device) committer() {
	defer close(d.ended)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var around readAround
	freeList := freeListWatch{d: d}
	for {
		around.follow(d)
		l, wait := d.nextTxg()
		switch {
		case l != nil:
			if err := d.commit(l); err != nil {
				d.stop(fmt.Errorf("commit of transnos %#x to %#x: %w", uint64(l.first), l.last.Load(), err))
				return
			}
			freeList.compactIfDue()
			continue
		case wait < 0:
			return
		case wait == 0:
			<-d.wake
		default:
			timer.Reset(wait)
			select {
			case <-timer.C:
			case <-d.wake:
			}
		}
		d.space.mayRefresh()
	}
}

// nextTxg returns the txg to write now, as the syncing one. Without one it tells how long to wait: 0 until something
// happens, negative when the committer is to end.
func (d *Device) nextTxg() (*layer, time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err.Load() != nil {
		return nil, -1
	}
	if d.closed == nil {
		l := d.open
		if l.first == 0 {
			if d.closing {
				d.sealed = true
				return nil, -1
			}
			return nil, 0
		}
		wait := d.o.CommitInterval - time.Since(l.begun)
		if d.following {
			wait += (followerIntervals - 1) * d.o.CommitInterval
		}
		if !d.closing && d.wanted < l.first && !d.fullLocked(l) && wait > 0 {
			return nil, wait
		}
		if d.o.Hold != nil && !d.closing && !d.fullLocked(l) && d.o.Hold() {
			return nil, holdTime
		}
		d.closeOpenLocked()
	}
	if ld, last := d.leader.Load(), store.Transno(d.closed.last.Load()); ld != nil && last > d.Committed() {
		ld.wantLocked(last) // The database takes nothing that a later leader may lack.
		return nil, 0
	}
	d.syncing, d.closed = d.closed, nil
	if d.fullLocked(d.open) {
		d.closeOpenLocked() // it had to wait for the place
	}
	d.setViewLocked()
	if d.crowded.Load() && !d.crowdedLocked() {
		d.tellMovedLocked()
	}
	return d.syncing, 0
}

// followerIntervals is how many commit intervals a follower gathers in one txg. Nobody waits for its database, and a larger txg writes
// fewer pages for each change.
const followerIntervals = 4

// holdTime is how long a txg that is held stays unlooked at.
const holdTime = 20 * time.Millisecond

// tellMovedLocked wakes who waits for a commit or for room.
func (d *Device) tellMovedLocked() {
	close(d.moved)
	d.moved = make(chan struct{})
}

// commit writes a closed layer to the database and takes it out of the view.
func (d *Device) commit(l *layer) error {
	d.commits.begin()
	defer d.commits.end()
	start := time.Now()
	if err := d.fault("commit"); err != nil {
		return err
	}
	if err := d.awaitCommitRoom(l); err != nil {
		return err
	}
	d.writeMu.Lock()
	d.mapping.growLocked(l)
	backup := d.tail.Load()
	if err := d.write(l, backup); err != nil {
		d.writeMu.Unlock()
		return err
	}
	// What the layer took must be known before it stops counting as pending, or the next one is promised it too.
	d.measure()
	d.stats.committed(l, time.Since(start))
	last := store.Transno(l.last.Load())
	if backup != nil {
		backup.committed(last)
	}
	d.writeMu.Unlock()
	d.mu.Lock()
	d.syncing = nil
	d.setViewLocked()
	d.stored.Store(uint64(last))
	d.mu.Unlock()
	d.tellCommitted(last)
	return nil
}

// tellCommitted wakes who waits for a commit, and calls the functions of OnCommitted unless they have heard of transno n.
func (d *Device) tellCommitted(n store.Transno) {
	d.tellMu.Lock()
	defer d.tellMu.Unlock()
	var fns []func(store.Transno)
	d.mu.Lock()
	if n > d.Committed() {
		d.done.Store(uint64(n))
		fns = d.fns
	}
	if d.closed != nil { // It may have waited for the log.
		d.poke()
	}
	d.tellMovedLocked()
	d.mu.Unlock()
	for _, fn := range fns {
		fn(n)
	}
}

// measure takes the room left as it is now. Figures that cannot be had stay as they were.
// It tops up the held part of the reserve. Precondition: writeMu is held.
func (d *Device) measure() {
	d.reservation.holdDatabase(d.file, d.dbBytes.Load(), 0)
	d.reservation.holdFile()
	_, _ = d.space.refresh()
}

// write puts the layer into the database in one transaction, and what it changes into a backup's tail, if there is one.
// Precondition: writeMu is held.
func (d *Device) write(l *layer, backup *tail) error {
	return d.updateLocked(func(w *writer) error {
		w.committed = store.Transno(l.last.Load())
		for i := range l.tables {
			if l.tables[i].count.Load() == 0 {
				continue
			}
			write := d.writeTable
			if d.o.Specs[i].Scattered || len(w.tables[i].backlog) > 0 {
				write = d.writeScattered
			}
			if err := write(w, store.Table(i), l, backup); err != nil {
				return fmt.Errorf("table %s: %w", d.o.Specs[i].Name, err)
			}
		}
		return w.putRecord(bucketDevice, keyCommitted, number(uint64(w.committed)))
	})
}

// fillAscending is the fill of pages of tables whose keys come in order: what is behind a split is never filled up
// later, so bbolt's half would waste half of the pages. Not 1.0, for the few values that grow.
const fillAscending = 0.9

// writeTable writes one table of a layer in key order.
func (d *Device) writeTable(w *writer, t store.Table, l *layer, backup *tail) error {
	spec := d.o.Specs[t]
	g, err := w.openTable(t)
	if err != nil {
		return err
	}
	if spec.Ascending {
		g.FillPercent = fillAscending
	}
	var puts, deletes int64
	var applied []byte
	for e := l.tables[t].seek(nil); e != nil; e = e.next[0].Load() {
		v := e.ver.Load()
		value := v.value
		if v.kind == store.Delta {
			base, known, err := g.get(e.key)
			if err != nil {
				return err
			}
			if !known {
				continue // The key stays damaged.
			}
			applied = spec.Merger.Apply(applied[:0], base, v.value)
			value = applied
		}
		if v.kind == store.Put || len(value) > 0 {
			puts++
		} else {
			deletes++
			value = nil
		}
		if err := g.set(e.key, value); err != nil {
			return err
		}
		backup.note(t, e.key, value)
	}
	d.tableStats[t].puts.Add(puts)
	d.tableStats[t].deletes.Add(deletes)
	return nil
}
