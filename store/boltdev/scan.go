package boltdev

import (
	"bytes"
	"errors"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// scan is the state of one Scan: where it stands in each layer and in the database.
type scan struct {
	layers  [maxLayers]*layer // newest first, those that the database does not hold
	at      [maxLayers]*entry
	n       int
	visible store.Transno
	table   store.Table
	stored  stored
	// reported counts the entries of stored.damage that the scan has passed.
	reported int
	// out is the value given to fn, where it had to be made.
	out []byte
}

// visitor is who a scan calls. Without damaged, damage is the scan's error.
type visitor struct {
	record  func(key, value []byte) bool
	damaged func(*store.Damage) bool
}

// takeScan returns a scan of e's that is not in use.
func takeScan(e *env.Env) *scan {
	c := scratchOf(e)
	if n := len(c.scans); n > 0 {
		s := c.scans[n-1]
		c.scans = c.scans[:n-1]
		return s
	}
	return &scan{}
}

// giveScan takes a scan back, without what it refers to.
func giveScan(e *env.Env, s *scan) {
	buffers, out := s.stored.buffers, s.out
	*s = scan{}
	s.stored.buffers, s.out = buffers, out
	c := scratchOf(e)
	c.scans = append(c.scans, s)
}

// Scan implements store.KV.
func (d *Device) Scan(e *env.Env, t store.Table, from, to []byte, fn func(key, value []byte) bool) error {
	return d.ScanReadable(e, store.Range{Table: t, From: from, To: to}, fn, nil)
}

// ScanReadable implements store.Verifier.
func (d *Device) ScanReadable(e *env.Env, keys store.Range, fn func(key, value []byte) bool, damaged func(*store.Damage) bool) error {
	if d.err.Load() != nil {
		return d.Err()
	}
	// The layers first, then the database, as in Get.
	visible := store.Transno(d.last.Load())
	return d.scanIn(e, keys.Table, span{keys.From, keys.To}, visitor{fn, damaged}, snapshot{d.view.Load(), visible})
}

// span is a range of keys; a nil to is the table's end.
type span struct{ from, to []byte }

// scanIn is Scan in a snapshot that may be old by now.
func (d *Device) scanIn(e *env.Env, t store.Table, keys span, v visitor, in snapshot) error {
	r, err := d.readers.take()
	if err != nil {
		return err
	}
	defer d.readers.give(r)
	s := takeScan(e)
	defer giveScan(e, s)
	s.table, s.visible = t, in.visible
	for _, l := range in.view.layers {
		if uint64(r.committed) < l.last.Load() && l.tables[t].count.Load() > 0 {
			s.layers[s.n], s.at[s.n] = l, l.tables[t].seek(keys.from)
			s.n++
		}
	}
	if err := s.stored.start(d, r, t, keys); err != nil {
		return err
	}
	return s.run(e, v)
}

// run calls v up to the range's end. e may be nil if there are no layers.
func (s *scan) run(e *env.Env, v visitor) error {
	for {
		key := s.next()
		if key == nil || !boltfile.Below(key, s.stored.end) {
			_, err := s.report(v, nil, false)
			return err
		}
		f := s.take(key)
		if ok, err := s.report(v, key, f.base != nil); !ok {
			return err
		}
		stored := bytes.Equal(s.stored.key, key)
		value, err := s.value(e, &f, key, stored)
		if err != nil || value != nil && !v.record(key, value) {
			return err
		}
		if stored {
			if err := s.stored.step(); err != nil {
				return err
			}
		}
	}
}

// report tells of the damage that begins at or before key, or with nil of all, and returns whether the scan goes on. replaced says that a
// layer has a Put or Delete of key.
func (s *scan) report(v visitor, key []byte, replaced bool) (bool, error) {
	for ; s.reported < len(s.stored.damage); s.reported++ {
		switch d := &s.stored.damage[s.reported]; {
		case key != nil && bytes.Compare(d.From, key) > 0:
			return true, nil
		case replaced && isOneKey(d) && bytes.Equal(d.From, key):
		case v.damaged == nil:
			return false, clone(d)
		case !v.damaged(clone(d)):
			return false, nil
		}
	}
	return true, nil
}

// next returns the lowest key that any side stands on, nil at the end. Entries that are not visible are passed.
func (s *scan) next() []byte {
	key := s.stored.key
	for i := range s.n {
		for s.at[i] != nil && s.at[i].at(s.visible) == nil {
			s.at[i] = s.at[i].next[0].Load()
		}
		if en := s.at[i]; en != nil && (key == nil || bytes.Compare(en.key, key) < 0) {
			key = en.key
		}
	}
	return key
}

// take returns what the layers know of the key that next gave, and moves them past it.
func (s *scan) take(key []byte) (f found) {
	done := false
	for i := range s.n {
		en := s.at[i]
		if en == nil || !bytes.Equal(en.key, key) {
			continue
		}
		s.at[i] = en.next[0].Load()
		done = done || f.add(en.at(s.visible), s.layers[i])
	}
	return f
}

// value returns the value of key, nil if it is deleted or damaged. stored says that the database stands on key.
func (s *scan) value(e *env.Env, f *found, key []byte, stored bool) ([]byte, error) {
	var base []byte
	switch d := s.stored.d; {
	case f.base != nil && f.base.kind == store.Put:
		base = f.base.value
	case f.base != nil:
	case stored:
		base = s.stored.value
	case s.reported > 0: // The deltas may stand on a damaged record, which has been reported.
		var err error
		if base, err = d.get(e, s.stored.state, s.table, key); errors.Is(err, store.ErrDamaged) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
	}
	if f.n == 0 {
		return base, nil
	}
	value := f.value(e, s.stored.d.o.Specs[s.table].Merger, base, 0)
	if value != nil {
		// A Get inside fn uses the memory that the deltas were applied in.
		s.out = append(s.out[:0], value...)
		value = s.out
	}
	return value, nil
}
