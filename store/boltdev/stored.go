package boltdev

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// endFaults is deferred around reads of the map, with what debug.SetPanicOnFault(true) has returned. A page that the
// disk cannot read makes the processor fault; that clears ok here. So does an index out of range, in a page that
// changes while it is read.
func endFaults(before bool, ok *bool) {
	debug.SetPanicOnFault(before)
	if r := recover(); r != nil {
		if _, fault := r.(runtime.Error); !fault {
			panic(r)
		}
		*ok = false
	}
}

// get returns the committed value of key, in scratch memory of e or in the backlog, and nil if there is none.
func (d *Device) get(e *env.Env, s *state, t store.Table, key []byte) ([]byte, error) {
	tb := &s.tables[t]
	if i, ok := tb.backlog.search(key); ok {
		value := tb.backlog[i].value()
		if d.o.ReadOnly && len(value) > 0 { // Close unmaps this backlog.
			value = e.Copy(value)
		}
		return value, nil
	}
	value, there, ok := s.getMapped(e, t, key)
	if !ok {
		var err error
		if value, there, err = d.getDamaged(s, tb, key); err != nil {
			return nil, err
		}
	}
	if len(tb.lost) > 0 && (!there || tb.stale.covering(key) != nil) {
		if lost := tb.lost.covering(key); lost != nil {
			return nil, clone(lost)
		}
	}
	return value, nil
}

// getMapped looks key up with a cursor. A tombstone is there, with a nil value.
func (s *state) getMapped(e *env.Env, t store.Table, key []byte) (value []byte, there, ok bool) {
	defer endFaults(debug.SetPanicOnFault(true), &ok)
	c := boltfile.Cursor{Tree: &s.tables[t].Tree, Height: &s.heights[t]}
	k, v, ok := c.Seek(key)
	if there = ok && k != nil && bytes.Equal(k, key); there && v != nil {
		if value = e.Copy(v); value == nil {
			value = []byte{}
		}
	}
	return value, there, ok
}

// getDamaged looks key up with a walker.
func (d *Device) getDamaged(s *state, t *table, sought []byte) (value []byte, there bool, err error) {
	key := bytes.Clone(sought) // The caller's must not escape to the heap.
	var found damages
	w := boltfile.Walker{
		Record: func(k, v []byte) bool {
			if bytes.Equal(k, key) {
				value = v
				there = true
			}
			return bytes.Compare(k, key) < 0
		},
		Damaged: func(d store.Damage, _ *boltfile.Guess) { found = append(found, d) },
	}
	if err := w.Walk(&t.Tree, key); err != nil {
		return nil, false, err
	}
	d.note(s, found...)
	if damage := found.covering(key); damage != nil && !there {
		return nil, false, clone(damage)
	}
	return value, there, nil
}

// stored reads a range of a table as a commit has left it: the bucket, with the backlog over it. It uses a cursor until
// that fails, and a walker from then on.
type stored struct {
	// The record that it stands on. A nil key is the end, and a nil value a tombstone or a delete in the backlog.
	key, value []byte
	// damage overlaps the range, and is sorted by From. All that begins at or before key is there.
	damage damages
	// met is the first of it that is in the file, and not just in the lost ranges.
	met *store.Damage

	d       *Device
	state   *state
	table   *table
	end     []byte  // nil for the table's
	backlog backlog // its rest
	// The bucket's next record, which passed says is used up. The buffers are its memory.
	next    pair
	passed  bool
	buffers pair
	cursor  boltfile.Cursor
	// Once the cursor has failed: what the walker has read ahead, and whether more may follow.
	walking, more bool
	ahead         []pair
}

type pair struct{ key, value []byte }

// walkAheadBytes is about how much a walker reads ahead for a scan.
const walkAheadBytes = 32 << 10

// start goes to the first record of a range.
func (s *stored) start(d *Device, in *state, t store.Table, keys span) error {
	s.d = d
	s.state = in
	s.table = &in.tables[t]
	s.end = keys.to
	s.cursor.Tree = &s.table.Tree
	s.cursor.Height = &in.heights[t]
	i, _ := s.table.backlog.search(keys.from)
	s.backlog = s.table.backlog[i:]
	s.meet(s.table.lost.from(keys.from), keys.from)
	if err := s.advance(keys.from, true); err != nil {
		return err
	}
	return s.step()
}

// meet adds the damage that matters from a key on.
func (s *stored) meet(found damages, from []byte) {
	for i := range found {
		if d := &found[i]; overlaps(d, span{from, s.end}) && boltfile.Below(from, s.end) && !s.table.replaces(d) {
			at := len(s.damage)
			for at > 0 && bytes.Compare(s.damage[at-1].From, d.From) > 0 {
				at--
			}
			s.damage = slices.Insert(s.damage, at, *d)
		}
	}
}

// nextIsStale reports whether the bucket's next record may be outdated.
func (s *stored) nextIsStale() bool {
	return s.next.key != nil && len(s.table.stale) > 0 && s.table.stale.covering(s.next.key) != nil
}

// step goes to the next record.
func (s *stored) step() error {
	for s.passed || s.nextIsStale() {
		if err := s.advance(s.next.key, false); err != nil {
			return err
		}
	}
	bucketIsFirst := len(s.backlog) == 0 || (s.next.key != nil && bytes.Compare(s.next.key, s.backlog[0].key()) < 0)
	if bucketIsFirst {
		s.key = s.next.key
		s.value = s.next.value
		s.passed = s.next.key != nil
		return nil
	}
	c := s.backlog[0]
	s.key = c.key()
	s.value = c.value()
	s.backlog = s.backlog[1:]
	s.passed = bytes.Equal(s.next.key, s.key)
	return nil
}

// advance makes next the bucket's first record behind key, which at the start may be key itself.
func (s *stored) advance(key []byte, start bool) error {
	s.passed = false
	if !s.walking {
		if s.advanceMapped(key, start) {
			return nil
		}
		s.walking = true
		s.more = true
	}
	if len(s.ahead) == 0 && s.more {
		key = bytes.Clone(key)
		if !start {
			key = boltfile.After(key)
		}
		if err := s.walkAhead(key); err != nil {
			return err
		}
	}
	s.next = (pair{})
	if len(s.ahead) > 0 {
		s.next = s.ahead[0]
		s.ahead = s.ahead[1:]
	}
	return nil
}

func (s *stored) advanceMapped(from []byte, start bool) (ok bool) {
	defer endFaults(debug.SetPanicOnFault(true), &ok)
	var k, v []byte
	if start {
		k, v, ok = s.cursor.Seek(from)
	} else {
		k, v, ok = s.cursor.Next()
	}
	if !ok {
		return false
	}
	var next pair
	if v != nil {
		s.buffers.value = append(s.buffers.value[:0], v...)
		if next.value = s.buffers.value; next.value == nil {
			next.value = []byte{} // an empty value is a value
		}
	}
	if k != nil {
		s.buffers.key = append(s.buffers.key[:0], k...)
		next.key = s.buffers.key
	}
	s.next = next
	return true
}

func (s *stored) walkAhead(from []byte) error {
	var found damages
	var ahead []pair
	end := bytes.Clone(s.end)
	w := boltfile.Walker{Damaged: func(d store.Damage, _ *boltfile.Guess) { found = append(found, d) }}
	w.Record = func(k, v []byte) bool {
		if bytes.Compare(k, from) < 0 {
			return true
		}
		ahead = append(ahead, pair{k, v})
		return w.ReadBytes < walkAheadBytes && boltfile.Below(k, end)
	}
	if err := w.Walk(&s.table.Tree, from); err != nil {
		return err
	}
	s.d.note(s.state, found...)
	known := len(s.damage)
	s.meet(found, from)
	if s.met == nil && len(s.damage) > known {
		s.met = clone(&found[0])
	}
	s.ahead = ahead
	s.more = w.Ended
	return nil
}
