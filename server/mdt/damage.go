package mdt

import (
	"context"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// openLedger reads the ledger, and has the name space report to it. The evidence of an inode that cannot be read is a parent link.
func (h *Handler) openLedger() (err error) {
	if h.ledger, err = scrub.OpenLedger(h.dev, h.tables.Scrub, h.log.With("target", h.o.Name)); err != nil {
		return err
	}
	for _, entry := range h.ledger.Entries() {
		if at, ok := evidenceOf(&entry); ok {
			h.ns.Losses.SetName(entry.File, at)
		}
	}
	h.ns.Losses.Report = func(l mdd.Loss, newName bool) {
		entry := scrub.Entry{Key: scrub.Key{Kind: scrub.KindRecord, File: l.FID}, Offset: uint64(l.Offset), Detail: l.Err.Error()}
		if len(l.At.Name) > 0 {
			entry.Evidence = record.AppendLink(nil, l.At)
			entry.Detail = fmt.Sprintf("%q in directory %v: %v", l.At.Name, l.At.Dir, l.Err)
		}
		if newName {
			h.ledger.Forget(entry.Key)
		}
		h.ledger.Report(entry)
	}
	return nil
}

func evidenceOf(entry *scrub.Entry) (record.Link, bool) {
	return (&record.Inode{Links: entry.Evidence}).Parent()
}

// replyDamaged answers the lookup of an entry of q.folder whose inode has failed with err. A kernel removes only a name that it has looked up, so a
// client that knows how to keep it from applications gets a stand-in.
func replyDamaged(q *request, d *record.Dirent, err error) error {
	if !mdd.IsDamaged(err) || !q.x.Features().Has(wire.FeatureDamaged) {
		return err
	}
	q.child = mdd.StandIn(&q.folder, d)
	r := q.entryReply(&q.child)
	r.Damaged = true
	q.c.Reply = r
	return nil
}

// searchesMax bounds the searches for lost entries that one request waits for.
const searchesMax = 16

// searchEntries searches the inodes for the entries in d, and in all other damage that is known. ctx ends only the wait for another search.
// Precondition: no lock is held.
func (h *Handler) searchEntries(ctx context.Context, d *store.Damage) error {
	if err := h.mending.search.Acquire(ctx, 1); err != nil {
		return err
	}
	defer h.mending.search.Release(1)
	ranges := []store.Damage{*d}
	if v, ok := h.dev.(store.Verifier); ok {
		ranges = append(ranges, slices.DeleteFunc(v.Damaged(), func(other store.Damage) bool { return other.Table != d.Table })...)
	}
	relinked, err := h.ns.SearchEntries(h.life, ranges, func(dir fid.FID) (func(), error) {
		o := h.ops.Own()
		o.Locks.Dir(dir, ldlm.EX)
		return o.End, o.LockAll(h.life)
	})
	if relinked > 0 {
		h.log.Warn("damaged directory entries were rebuilt from their inodes: check the disk", "target", h.o.Name, "entries", relinked, "damage", d.Error())
	}
	if err != nil {
		return fmt.Errorf("mdt: searching for lost entries: %w", err)
	}
	return nil
}
