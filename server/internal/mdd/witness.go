package mdd

import (
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// Original is the only copy of a stripe that has taken part in a snapshot, because the OSTs of the others were absent. Its bytes of
// the snapshot are right, also after the copy has gone out of sync.
type Original struct {
	layout.Stripe
	Snapshot *history.Snapshot
}

// Originals returns those of the file or keeper n, the newest snapshot first. Their objects may have left the layout since.
func (r *Retention) Originals(list *history.List, n *record.Inode) (originals []Original, err error) {
	for _, s := range slices.Backward(list.All) {
		if len(s.Missed) == 0 {
			continue
		}
		err := r.holderIn(s, n.DataID())
		if errors.Is(err, store.ErrNotFound) {
			break
		}
		if IsDamaged(err) || errors.Is(err, history.ErrLost) { // Nobody can read the file in this snapshot.
			continue
		}
		if err != nil {
			return nil, err
		}
		if r.past.DecodeLayout(&r.layout) != nil {
			continue
		}
		for i := range r.layout.Components {
			c := &r.layout.Components[i]
			for index := range c.Stripes {
				if object, found := originalAmong(c.CopiesOf(layout.StripeIndex(index)), s); found {
					originals = append(originals, Original{Stripe: object, Snapshot: s})
				}
			}
		}
	}
	return originals, nil
}

// originalAmong returns the original among the copies that a stripe had in a snapshot. There is none if two copies were being
// written on OSTs that took part: the alignment may have given either one the bytes of the other.
func originalAmong(copies []layout.Copy, s *history.Snapshot) (layout.Stripe, bool) {
	present := slices.DeleteFunc(slices.Clone(copies), func(c layout.Copy) bool {
		_, missed := s.Missed[c.OST]
		return missed || c.State == layout.Failed || c.State == layout.Stale
	})
	if len(copies) < 2 || len(present) != 1 || present[0].State != layout.InSync {
		return layout.Stripe{}, false
	}
	return present[0].Stripe, true
}
