package boltdev

import (
	"hash/maphash"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
)

// scratch is what the device keeps in an Env.
type scratch struct {
	apply [2][]byte // deltas are applied from one to the other
	scans []*scan   // not in use: a Scan inside a Scan takes another one
}

func scratchOf(e *env.Env) *scratch {
	s := store.StateOf(e)
	if c, ok := s.Device.(*scratch); ok {
		return c
	}
	c := &scratch{}
	s.Device = c
	return c
}

// maxLayers alive: open, closed, syncing.
const maxLayers = 3

// found is what the layers know of one key: a put or delete, or nothing of either, and the deltas above, newest first.
type found struct {
	base   *version
	deltas [maxLayers]*version
	from   [maxLayers]*layer // whose delta it is
	n      int
}

// add takes the version of the next older layer; it reports whether older ones do not matter.
func (f *found) add(v *version, l *layer) bool {
	if v == nil {
		return false
	}
	if v.kind != store.Delta {
		f.base = v
		return true
	}
	f.deltas[f.n], f.from[f.n] = v, l
	f.n++
	return false
}

// value puts the deltas on a base that holds every transaction up to committed. The result is in e's scratch memory,
// in the overlay, or base itself; nil when there is no such key.
func (f *found) value(e *env.Env, m store.Merger, base []byte, committed store.Transno) []byte {
	if f.n == 0 {
		return base
	}
	s := scratchOf(e)
	for i := f.n - 1; i >= 0; i-- {
		if uint64(committed) >= f.from[i].last.Load() {
			continue // the base has it
		}
		dst := m.Apply(s.apply[i&1][:0], base, f.deltas[i].value)
		s.apply[i&1] = dst
		if base = dst; len(dst) == 0 {
			base = nil
		}
	}
	return base
}

// Get implements store.KV.
func (d *Device) Get(e *env.Env, t store.Table, key []byte) ([]byte, error) {
	if d.err.Load() != nil {
		return nil, d.Err()
	}
	// The layers first, then the database: what is committed between is in both, and never in neither.
	visible := store.Transno(d.last.Load())
	return d.getIn(e, t, key, snapshot{d.view.Load(), visible})
}

// snapshot is what a reader looks into: the layers it has found, and the newest transno it may see there.
type snapshot struct {
	view    *view
	visible store.Transno
}

// getIn is Get in a snapshot that may be old by now.
func (d *Device) getIn(e *env.Env, t store.Table, key []byte, in snapshot) ([]byte, error) {
	var f found
	var hash uint64
	for _, l := range in.view.layers {
		tl := &l.tables[t]
		if tl.slots.Load() == nil {
			continue
		}
		if hash == 0 {
			hash = maphash.Bytes(d.seed, key)
		}
		if en := tl.find(hash, key); en != nil && f.add(en.at(in.visible), l) {
			break
		}
	}
	return d.valueOf(e, t, key, &f)
}

// valueOf is the value of a key, of which the layers know f.
func (d *Device) valueOf(e *env.Env, t store.Table, key []byte, f *found) ([]byte, error) {
	m := d.o.Specs[t].Merger
	if f.base != nil {
		v := f.base.value
		if f.base.kind == store.Delete {
			v = nil
		}
		return d.result(e, f, f.value(e, m, v, 0))
	}
	return d.getBelow(e, t, key, f)
}

// result returns a value that is valid until e.Reset.
func (d *Device) result(e *env.Env, f *found, v []byte) ([]byte, error) {
	if v == nil {
		return nil, store.ErrNotFound
	}
	if f.n > 0 {
		v = e.Copy(v)
	}
	return v, nil
}

// getBelow looks into the database and puts the deltas of f on what is there.
func (d *Device) getBelow(e *env.Env, t store.Table, key []byte, f *found) ([]byte, error) {
	r, err := d.readers.take()
	if err != nil {
		return nil, err
	}
	defer d.readers.give(r)
	base, err := d.get(e, r, t, key)
	if err != nil {
		return nil, err
	}
	return d.result(e, f, f.value(e, d.o.Specs[t].Merger, base, r.committed))
}
