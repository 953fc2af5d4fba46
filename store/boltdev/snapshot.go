package boltdev

import "github.com/strakefs/strake/store"

// Snapshot implements store.KV.
func (d *Device) Snapshot(fn func(store.View) error) error {
	r, err := d.readers.take()
	if err != nil {
		return err
	}
	defer d.readers.give(r)
	return fn(&committedView{d, r})
}

// committedView is one read transaction as a store.View.
type committedView struct {
	d *Device
	r *reader
}

// Scan implements store.View.
func (v *committedView) Scan(t store.Table, from []byte, fn func(key, value []byte) bool) error {
	s := scan{value: []byte{}, cursor: v.r.cursor(v.d, t), backlog: v.r.backlogs[t]}
	if from == nil {
		from = []byte{}
	}
	for {
		if err := v.r.step(v.d, &s, from); err != nil {
			return err
		}
		if !s.has || !fn(s.key, s.value) {
			return nil
		}
		from = nil
	}
}
