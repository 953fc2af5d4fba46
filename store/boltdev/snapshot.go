package boltdev

import (
	"context"

	"github.com/strakefs/strake/store"
)

// Snapshot implements store.KV.
func (d *Device) Snapshot(fn func(store.View) error) error {
	if err := d.WaitStored(context.Background(), d.Committed()); err != nil {
		return err
	}
	r, err := d.readers.take()
	if err != nil {
		return err
	}
	defer d.readers.give(r)
	return fn(&committedView{d, r})
}

// committedView is one state as a store.View.
type committedView struct {
	d *Device
	r *state
}

// Scan implements store.View.
func (v *committedView) Scan(t store.Table, from []byte, fn func(key, value []byte) bool) error {
	s := scan{table: t}
	if err := s.stored.start(v.d, v.r, t, span{from: from}); err != nil {
		return err
	}
	return s.run(nil, visitor{record: fn})
}
