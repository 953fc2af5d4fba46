package mdt

import (
	"context"

	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// Scrub is the MDT as its scrubber sees it.
func (h *Handler) Scrub() scrub.Target { return scrubTarget{h} }

// ScrubTable is the table of the MDT's ledger and of its scrubber's state.
func (h *Handler) ScrubTable() store.Table { return h.tables.Scrub }

// scrubTarget implements scrub.Target.
type scrubTarget struct{ h *Handler }

func (s scrubTarget) Ledger() *scrub.Ledger { return s.h.ledger }

func (s scrubTarget) VerifyBytes() int64 { return 0 }

func (s scrubTarget) Verify(context.Context, []byte) (next []byte, readBytes int64, err error) {
	return nil, 0, nil
}

func (s scrubTarget) Recheck(_ context.Context, entry scrub.Entry) (damaged bool, err error) {
	var n record.Inode
	err = s.h.ns.NewTxn().Get(entry.File, &n)
	return err != nil && !mdd.IsGone(err), s.h.dev.Err()
}
