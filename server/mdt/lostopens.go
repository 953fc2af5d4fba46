package mdt

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// This file keeps an orphan whose open was committed, and whose reply may have been lost with the previous start. The client cannot hand
// such an open back. It resends the request after the recovery, and Handler.answered then restores the open from the reply slot.

// lostOpens is written until the end of the recovery, and only read afterwards.
type lostOpens struct {
	// atStart is openedInSlots from before the replays. A client that replays an open has its reply.
	atStart map[fid.FID]bool
	// orphans are those that the recovery has kept although nobody has them open.
	orphans  []fid.FID
	expiring sync.WaitGroup
}

// openedInSlots returns the inodes that the replies in the slots have opened.
func (h *Handler) openedInSlots() (map[fid.FID]bool, error) {
	opened := map[fid.FID]bool{}
	if h.o.ReplayWindow <= 0 { // No open survives such a restart.
		return opened, nil
	}
	err := store.ScanReadable(h.dev, env.New(), store.Range{Table: h.o.Slots}, func(key, value []byte) bool {
		slot, err := target.DecodeSlot(key, value)
		if err != nil || (slot.Op != wire.OpCreate && slot.Op != wire.OpOpen) {
			return true
		}
		var reply wirepb.EntryReply
		if reply.UnmarshalVT(value[len(value)-slot.Reply:]) == nil && reply.Handle != 0 {
			opened[fid.FID{Seq: fid.Seq(reply.Attr.GetSeq()), OID: reply.Attr.GetOid()}] = true
		}
		return true
	}, func(*store.Damage) bool { return true })
	return opened, err
}

// expireOrphans calls removeUnclaimed once every client has resent its requests or is evicted. After a stop, the next start does.
func (h *Handler) expireOrphans() {
	select {
	case <-h.life.Done():
		return
	case <-time.After(2 * cmp.Or(h.o.EvictAfter, target.EvictAfterDefault)):
	}
	if err := h.removeUnclaimed(); err != nil && h.life.Err() == nil {
		h.log.Error("cannot remove files that were unlinked while open", "target", h.o.Name, "err", err)
	}
}

// removeUnclaimed removes those of the orphans for which no request was resent, because the reply had arrived and the file is closed.
func (h *Handler) removeUnclaimed() error {
	e := env.New()
	orphans := slices.DeleteFunc(slices.Clone(h.lostOpens.orphans), func(f fid.FID) bool {
		if h.opens.count(f) > 0 { // Before the record: only an open file can get a name.
			return true
		}
		_, err := h.dev.Get(e, h.tables.Orphan, f.AppendKey(nil))
		return err != nil
	})
	for batch := range slices.Chunk(orphans, orphanBatch) {
		if err := h.removeBatch(batch); err != nil {
			return err
		}
	}
	return nil
}
