package mdd

import (
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// Witness is a copy that has been in sync at the cut of a snapshot or later, and whose OST was not absent from that cut. Its
// version in the snapshot stays right when the copy goes out of sync, unless its OST calls that version void.
type Witness struct {
	layout.Stripe
	Snapshot *history.Snapshot
}

// Witnesses returns the witnesses among the copies of the file or keeper n, the newest snapshot first. It looks only at stripes that
// had a copy on an absent OST: in the others every copy in sync had the version from the start.
func (r *Retention) Witnesses(list *history.List, n *record.Inode) (witnesses []Witness, err error) {
	var now layout.Layout
	if err := n.DecodeLayout(&now); err != nil {
		return nil, err
	}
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
		if r.past.DecodeLayout(&r.layout) == nil {
			witnesses = append(witnesses, witnessesOf(s, &r.layout, &now)...)
		}
	}
	return witnesses, nil
}

// witnessesOf is Witnesses for one snapshot, given the file's layout at its cut and the present one.
func witnessesOf(s *history.Snapshot, then, now *layout.Layout) (witnesses []Witness) {
	wasAbsent := func(c layout.Copy) bool {
		_, missed := s.Missed[c.OST]
		return missed
	}
	for i := range now.Components {
		component := then.ByID(now.Components[i].ID)
		if component == nil {
			continue
		}
		for _, c := range now.Components[i].Copies {
			atCut := component.CopiesOf(c.Index)
			if wasAbsent(c) || !slices.ContainsFunc(atCut, wasAbsent) {
				continue
			}
			inSyncAtCut := slices.ContainsFunc(atCut, func(o layout.Copy) bool { return o.Stripe == c.Stripe && o.State == layout.InSync })
			inSyncLater := c.Since > then.Gen // Only a copy in sync gets a new Since.
			if inSyncAtCut || inSyncLater {
				witnesses = append(witnesses, Witness{Stripe: c.Stripe, Snapshot: s})
			}
		}
	}
	return witnesses
}
