package boltdev

import (
	"bytes"
	"slices"

	"github.com/strakefs/strake/store"
)

// Bounds of a backlog (doc.go, "Backlogs").
const (
	// A commit writes sweepPages of a scattered table, and one more for every sweepShare of its own changes.
	sweepPages, sweepShare = 64, 6
	// Past backlogMax changes or journalMaxBytes, and on a disk that is nearly full, a commit writes up to twice its own changes, whatever
	// pages they take. The backlog is copied with each commit; the journal is in memory too, and is read at a start.
	backlogMax      = 1 << 18
	journalMaxBytes = 48 << 20
)

// backlog is the changes of a table that are committed and not in its bucket yet: in key order, one for a key. It does not change once
// readers can have it.
type backlog []change

// search returns where key is, or would be.
func (b backlog) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(b, key, func(c change, key []byte) int { return bytes.Compare(c.key(), key) })
}

// sweeper is a table's backlog and what it takes to work it off.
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
func (s *sweeper) sweep(b *guard, least, pages int) error {
	read := func() int {
		st := b.Tx().Stats()
		return int(st.GetNodeCount())
	}
	all, n, size := s.backlog, 0, 0
	first, _ := all.search(s.next)
	// Each page that is read for a change is written; new pages are half full.
	for pages += read(); first+n < len(all) && (n < least || read()+2*size/pageBytes < pages); n++ {
		c := all[first+n]
		if err := b.set(c.key(), c.value()); err != nil {
			return err
		}
		size += len(c)
		s.release(c)
	}
	if s.next = nil; first+n < len(all) {
		s.next = bytes.Clone(all[first+n].key())
	}
	if s.backlog = slices.Delete(all, first, first+n); len(s.backlog) == 0 {
		s.backlog = nil
	}
	return nil
}

// writeScattered is writeTable for a table that may have a backlog. Precondition: writeMu is held.
func (d *Device) writeScattered(w *writer, t store.Table, l *layer, backup *tail) error {
	s, n := &w.tables[t].sweeper, store.Transno(l.last.Load())
	s.segments = slices.Clone(s.segments) // The state before keeps its own.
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
	if d.space.left(d.backlogCost()) > nearBytes && s.bytes < journalMaxBytes {
		least = min(least, len(s.backlog)-backlogMax)
	}
	g, err := w.openTable(t)
	if err != nil {
		return err
	}
	if err := s.sweep(g, least, sweepPages+len(newer)/sweepShare); err != nil {
		return err
	}
	if len(s.backlog) == 0 {
		records = nil
	}
	return s.store(w, d.o.Specs[t].Name, n, records)
}
