package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/heal"
)

// Mirrored returns the MDT's files for the healer of their copies.
func (h *Handler) Mirrored() *heal.Files { return h.healing }

func (h *Handler) startHealing() {
	h.oldHolders.init(&h.o)
	h.periods = heal.NewPeriods()
	h.healing = heal.New(heal.Options{
		Ops: h.ops, Periods: h.periods, Objects: h.o.Objects, Limits: h.o.Limits, HasLimit: h.hasLimit,
		HasWriter: h.opens.hasWriter, WritersAreLeaving: h.opens.writersAreLeaving, TaintWriters: h.opens.taint, NewFID: (&ownFIDs{h: h}).next,
		OldClients: h.usedByOldClient, OldWriters: h.hasOldWriters, Reattached: h.suspects.reattached, Format: h.format,
	})
}

// staleIfGone gives ErrGone the kind that clients know.
func staleIfGone(err error) error {
	if errors.Is(err, heal.ErrGone) {
		return status.Stale
	}
	return err
}
