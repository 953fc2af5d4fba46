package lov

import (
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
)

func (m *mirror) reserve(sp *span, e extent.Extent) (bool, error) {
	var unsaved atomic.Bool
	err := m.prepareAny(func(i int, o *member) error {
		some, err := o.Reserve(e, sp.pin.copies.pins[i].Handle())
		if some {
			unsaved.Store(true)
		}
		return err
	})
	return unsaved.Load(), err
}

func (m *mirror) saveAhead(sp *span) error {
	return m.prepareAny(func(i int, o *member) error { return o.SaveAhead(sp.e, sp.pin.copies.pins[i].Handle()) })
}

// prepareAny runs prepare for all copies, and succeeds if one in sync does. The change then has the MDT give up the copies that it fails on.
func (m *mirror) prepareAny(prepare func(i int, o *member) error) error {
	if err := m.beginChange(); err != nil {
		return err
	}
	defer m.endChange()
	out := m.onAll(prepare)
	err := errUncovered
	for i := range m.written {
		switch {
		case out[i] == nil && m.readable.has(i):
			return nil
		case out[i] != nil && !isRefusal(err):
			err = out[i]
		}
	}
	return err
}

func (m *mirror) endReservation() {
	for _, o := range m.members {
		o.EndReservation()
	}
}
