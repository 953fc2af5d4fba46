package lov

import (
	"sync/atomic"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
)

// reserver is a stripe that can be changed, with the calls of osc.Object for a span. They cannot be interrupted.
type reserver interface {
	reserve(sp *span, e extent.Extent) (unsaved bool, err error)
	saveAhead(sp *span) error
	endReservation()
}

// reserving runs a change that makes the spans zeros or cuts them off, once all their OSTs have saved the old bytes that snapshots need.
// Otherwise one that lacks the room would fail the call after others have lost their bytes. Each OST checks its room before any saves.
func (p *pins) reserving(change func() error) error {
	stripes, _ := p.split()
	for i := range stripes {
		if _, ok := stripes[i].striped.(reserver); !ok {
			return errSealed
		}
	}
	defer func() {
		for i := range stripes {
			stripes[i].striped.(reserver).endReservation()
		}
	}()
	var unsaved atomic.Bool
	err := fanOut(stripes, func(sp *span) error {
		some, err := sp.striped.(reserver).reserve(sp, sp.e)
		if some {
			unsaved.Store(true)
		}
		return err
	})
	if err == nil && unsaved.Load() {
		err = fanOut(stripes, func(sp *span) error { return sp.striped.(reserver).saveAhead(sp) })
	}
	if err == nil {
		err = change()
	}
	if err != nil && isRefusal(err) {
		withdrawReservations(stripes)
	}
	return err
}

// noteUnlessRefused notes the time of a truncate or punch that has ended with err, and returns err.
func (f *File) noteUnlessRefused(mtime attr.Time, err error) error {
	if !isRefusal(err) {
		f.changed(mtime)
	}
	return err
}

// WasRefused reports whether a truncate or punch that began at a time has failed for lack of room or quota, and has changed no object.
func (f *File) WasRefused(began attr.Time, err error) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return isRefusal(err) && f.mtime.Compare(began) < 0
}

// withdrawReservations tells the OSTs that a change will not come, for which the readers of a new snapshot would wait.
// It waits for an OST that is away, as the change would have. A reservation whose withdrawal fails expires.
func withdrawReservations(stripes []span) {
	_ = fanOut(stripes, func(sp *span) error {
		_, _ = sp.striped.(reserver).reserve(sp, extent.Extent{})
		return nil
	})
}
