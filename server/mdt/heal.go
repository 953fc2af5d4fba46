package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/heal"
)

// The types of healing. Package server/internal/heal does the work.
type (
	// Healing is what an MDT offers to the healer of its files' copies.
	Healing = heal.Healing
	// HealHooks is how the MDT calls the healer.
	HealHooks = heal.HealHooks
	// HealFile is a regular file at one moment.
	HealFile = heal.HealFile
	// HealToken tells what has happened between two looks at a file.
	HealToken = heal.HealToken
)

// Errors of Healing.
var (
	// ErrGone is returned for a file that does not exist any more.
	ErrGone = heal.ErrGone
	// ErrUnchanged is what the callback of Healing.Change returns when it has nothing to do.
	ErrUnchanged = heal.ErrUnchanged
	// ErrOldClient refuses mirrors to a file that a client without wire.FeatureMirror may have open. Its kind is Busy.
	ErrOldClient = heal.ErrOldClient
)

// Healing returns the MDT's interface for the healer.
func (h *Handler) Healing() *Healing { return h.healing }

func (h *Handler) startHealing() {
	h.oldHolders.init(&h.o)
	h.periods = heal.NewPeriods()
	h.healing = heal.New(heal.Options{
		Ops: h.ops, Periods: h.periods, Objects: h.o.Objects, Limits: h.o.Limits, HasLimit: h.hasLimit,
		HasWriter: h.opens.hasWriter, TaintWriters: h.opens.taint,
		OldClients: h.usedByOldClient, Reattached: h.suspects.reattached,
	})
}

// staleIfGone gives ErrGone the kind that clients know.
func staleIfGone(err error) error {
	if errors.Is(err, ErrGone) {
		return status.Stale
	}
	return err
}
