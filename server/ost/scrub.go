package ost

import (
	"bytes"
	"context"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/internal/undo"
	"github.com/strakefs/strake/store"
)

// Scrub is the OST as its scrubber sees it.
func (o *OST) Scrub() scrub.Target { return o.scrub }

// ScrubTable is the table of scrub.Spec.
func (o *OST) ScrubTable() store.Table { return tableScrub }

// scrubTarget joins the objects to the list of damaged files. It implements scrub.Target.
type scrubTarget struct {
	scrubber *ofd.Scrubber
	history  *undo.Store
	ledger   *scrub.Ledger

	dismissals *dismissals
}

// ledgerEntry converts damage for the ledger. Both name its kinds by the same words.
func ledgerEntry(d ofd.Damage) scrub.Entry {
	key := scrub.Key{Kind: scrub.Kind(d.Kind), File: d.File, Object: d.Object}
	return scrub.Entry{Key: key, Offset: d.Offset, Detail: d.Detail}
}

// Ledger implements scrub.Target.
func (s scrubTarget) Ledger() *scrub.Ledger { return s.ledger }

// VerifyBytes implements scrub.Source.
func (s scrubTarget) VerifyBytes() int64 { return s.scrubber.VerifyBytes() + s.history.VerifyBytes() }

// Urgent reports whether a pass would give checksums to blocks that have none.
func (s scrubTarget) Urgent() bool { return s.scrubber.Urgent() }

// Verify implements scrub.Source.
func (s scrubTarget) Verify(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error) {
	if rest, ok := bytes.CutPrefix(cursor, []byte(historyCursor)); ok {
		if next, readBytes, err = s.history.Verify(ctx, rest); next != nil {
			next = append([]byte(historyCursor), next...)
		}
		return next, readBytes, err
	}
	next, readBytes, err = s.scrubber.Verify(ctx, cursor)
	if next == nil && err == nil && s.history.HasSnapshots() {
		next = []byte(historyCursor)
	}
	return next, readBytes, err
}

// historyCursor begins the cursors of a pass once it has read the live objects. No object has that group.
const historyCursor = "\xff\xff\xff\xff"

// Recheck implements scrub.Target.
func (s scrubTarget) Recheck(ctx context.Context, entry scrub.Entry) (damaged bool, err error) {
	if entry.Kind == scrub.KindSnapshot {
		return s.history.Recheck(ctx, entry.Object, entry.Offset)
	}
	return s.scrubber.Recheck(ctx, ofd.Damage{
		Kind: ofd.DamageKind(entry.Kind), Object: entry.Object, File: entry.File, Offset: entry.Offset, Detail: entry.Detail,
	})
}

// damageOf lists the ledger's entries about the bytes of an object.
func (s scrubTarget) damageOf(id fid.ObjectID, file fid.FID) (list []scrub.Entry) {
	for _, kind := range []scrub.Kind{scrub.KindChecksum, scrub.KindShort, scrub.KindMissing, scrub.KindSnapshot} {
		if entry, ok := s.ledger.Lookup(scrub.Key{Kind: kind, File: file, Object: id}); ok {
			list = append(list, entry)
		}
	}
	return list
}

// firstListed is the first offset from off on at which the ledger has damage of an object, or extent.EOF.
func (s scrubTarget) firstListed(id fid.ObjectID, file fid.FID, off uint64) uint64 {
	first := uint64(extent.EOF)
	for _, entry := range s.damageOf(id, file) {
		if entry.Offset >= off && entry.Kind != scrub.KindSnapshot {
			first = min(first, entry.Offset)
		}
	}
	return first
}

// recheckObject removes those of an object's entries from the ledger that are no longer true, and reports whether one is
// left.
func (s scrubTarget) recheckObject(ctx context.Context, id fid.ObjectID, file fid.FID) (damaged bool, err error) {
	for _, entry := range s.damageOf(id, file) {
		if damaged, err := s.Recheck(ctx, entry); damaged || err != nil {
			return true, err
		}
		s.ledger.Forget(entry.Key)
	}
	return false, nil
}
