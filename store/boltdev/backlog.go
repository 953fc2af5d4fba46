package boltdev

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
)

// Bounds of a backlog (doc.go, "Backlogs").
const (
	// A commit writes sweepPages of a scattered table, and one more for every sweepShare of its own changes.
	sweepPages, sweepShare = 64, 6
	// Past backlogMax changes or journalMaxBytes, and on a disk that is nearly full, a commit writes up to twice its own changes, whatever
	// pages they take. The backlog is copied with each commit; the journal is in memory too, and is read at a start.
	backlogMax      = 1 << 18
	journalMaxBytes = 48 << 20
	// settlePages is what one transaction of settle writes.
	settlePages = 2048
)

// backlog is the changes of a table that are committed and not in its bucket yet: in key order, one for a key. It does not change once
// readers can have it.
type backlog []change

// search returns where key is, or would be.
func (b backlog) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(b, key, func(c change, key []byte) int { return bytes.Compare(c.key(), key) })
}

// backlogs tells readers the backlog of each table: after for a database that has committed at, before for an older one.
type backlogs struct {
	before, after []backlog
	at            store.Transno
}

// sweeper is the writer's side of a table's backlog. guarded by Device.writeMu
type sweeper struct {
	journal
	backlog backlog
	next    []byte // the key that the next sweep begins at
}

// merge replaces the backlog by a copy with newer changes, which are in key order.
func (s *sweeper) merge(newer backlog) {
	old := s.backlog
	all := make(backlog, 0, len(old)+len(newer))
	stride := len(old)/(len(newer)+1) + 1
	for _, c := range newer {
		end := stride // Its place is near: a search of all that is left would miss the processor's cache more often.
		for end < len(old) && bytes.Compare(old[end-1].key(), c.key()) < 0 {
			end *= 2
		}
		i, same := old[:min(end, len(old))].search(c.key())
		all = append(append(all, old[:i]...), c)
		if old = old[i:]; same {
			s.release(old[0])
			old = old[1:]
		}
	}
	s.backlog = append(all, old...)
}

// sweep moves changes from the backlog to the table's bucket, in key order from next on, until it has moved least and has used up pages, or
// is at the last key; then the next one begins at the first.
// Precondition: merge has made the backlog since readers got it.
func (s *sweeper) sweep(b *bolt.Bucket, least, pages int) (err error) {
	read := func() int {
		st := b.Tx().Stats()
		return int(st.GetNodeCount())
	}
	all, n, size := s.backlog, 0, 0
	first, _ := all.search(s.next)
	// Each page that is read for a change is written; new pages are half full.
	for pages += read(); first+n < len(all) && (n < least || read()+2*size/pageBytes < pages); n++ {
		c := all[first+n]
		if value := c.value(); value != nil {
			err = b.Put(c.key(), value)
		} else {
			err = b.Delete(c.key())
		}
		if err != nil {
			return err
		}
		size += len(c)
		s.release(c)
	}
	if s.next = s.next[:0]; first+n < len(all) {
		s.next = append(s.next, all[first+n].key()...)
	}
	if s.backlog = slices.Delete(all, first, first+n); len(s.backlog) == 0 {
		s.backlog = nil
	}
	return nil
}

// writeScattered is writeTable for a table that may have a backlog. Precondition: writeMu is held.
func (d *Device) writeScattered(tx *bolt.Tx, t store.Table, l *layer, backup *tail) error {
	s, name, n := &d.sweepers[t], d.o.Specs[t].Name, store.Transno(l.last.Load())
	records, newer := encodeChanges(&l.tables[t], n)
	var puts int64
	for _, c := range newer {
		if c.value() != nil {
			puts++
		}
		backup.note(t, c.key(), c.value())
	}
	d.tableStats[t].puts.Add(puts)
	d.tableStats[t].deletes.Add(int64(len(newer)) - puts)
	s.open(n, len(newer), len(records))
	s.merge(newer)
	least := 2 * len(newer) // This keeps an empty backlog empty, and shortens any other.
	if backup == nil && d.space.left(d.backlogCost()) > nearBytes && s.bytes < journalMaxBytes {
		least = min(least, len(s.backlog)-backlogMax)
	}
	if err := s.sweep(tx.Bucket(bucketOf(name)), least, sweepPages+len(newer)/sweepShare); err != nil {
		return err
	}
	if err := s.trim(tx, name); err != nil || len(s.backlog) == 0 {
		return err
	}
	return appendJournal(tx, name, n, records)
}

// showBacklogsLocked hands the backlogs to those readers whose database has committed at; 0 is all. Precondition: writeMu is held.
func (d *Device) showBacklogsLocked(at store.Transno) {
	next, size := &backlogs{after: make([]backlog, len(d.sweepers)), at: at}, 0
	if at != 0 {
		next.before = d.backlogs.Load().after
	}
	for t := range d.sweepers {
		next.after[t] = d.sweepers[t].backlog
		size += d.sweepers[t].bytes
	}
	d.backlogs.Store(next)
	d.journalBytes.Store(int64(size))
}

// settle empties all backlogs, in transactions between those of the committer: a compaction copies buckets.
// Precondition: the device has a tail, so that no commit adds to them.
func (d *Device) settle(ctx context.Context) error {
	for t := range d.sweepers {
		for done := false; !done; {
			err := ctx.Err()
			if err == nil {
				done, err = d.settleSome(t)
			}
			if err != nil {
				return fmt.Errorf("backlog of table %s: %w", d.o.Specs[t].Name, err)
			}
		}
	}
	return nil
}

func (d *Device) settleSome(t int) (done bool, err error) {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	s, name := &d.sweepers[t], d.o.Specs[t].Name
	switch {
	case d.writeFailed || d.Err() != nil:
		return false, d.stoppedErr()
	case len(s.backlog) == 0:
		return true, nil
	case !d.room(true, d.pendingCost()+int64(settlePages+d.db.Load().Stats().PendingPageN)*pageCost): // A reader may hold the pending ones.
		return false, store.ErrNoSpace
	}
	err = d.updateLocked(func(tx *bolt.Tx) error {
		s.merge(nil)
		if err := s.sweep(tx.Bucket(bucketOf(name)), 1, settlePages); err != nil {
			return err
		}
		return s.trim(tx, name)
	})
	if err != nil {
		d.stop(err)
		return false, err
	}
	d.showBacklogsLocked(0) // The one before was right for the new bucket too.
	d.measure()
	d.readers.renew()
	return false, nil
}
