package ost

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// This file repairs what concerns the bytes of a stopped OST's objects.

// openOffline opens the objects of a stopped OST, and the ledger that their damage goes to. Nothing commits by itself.
func openOffline(dev store.Device) (*ofd.OFD, *scrub.Ledger, error) {
	o := Options{Name: "OST", Device: dev}
	o.defaults()
	ledger, err := openLedger(o)
	if err != nil {
		return nil, nil, err
	}
	return ofd.New(context.Background(), o.forOFD(ledger, new(standing), new(ofd.Tunables))), ledger, nil
}

// Rebuild makes the tables anew where records were lost, from the object files if need be, and waits until they are on disk. An object that has
// lost its record or checksums keeps its bytes, unverified until a scrub has read them. Call it after boltdev.Salvage and before ForgetDamage:
// afterwards a lost record of checksums would look like a hole, and the bytes there like damage. It may be repeated.
func (r *Repairer) Rebuild(ctx context.Context) error {
	objects, _, err := openOffline(r.dev)
	if err != nil {
		return fmt.Errorf("ost: repair: %w", err)
	}
	if err := objects.Recovery.Rebuild(ctx); err != nil {
		return fmt.Errorf("ost: rebuilding the tables: %w", err)
	}
	return nil
}

// List enters damage that CheckData has found into the OST's list of damaged files.
func (r *Repairer) List(d Damage) (done string, err error) {
	if r.ledger == nil {
		if _, r.ledger, err = openOffline(r.dev); err != nil {
			return "", fmt.Errorf("ost: repair: %w", err)
		}
	}
	kind := scrub.KindShort
	switch d.Kind {
	case ProblemDamagedData:
		kind = scrub.KindChecksum
	case ProblemMissingObject:
		kind = scrub.KindMissing
	case ProblemDamagedHistory:
		kind = scrub.KindSnapshot
	}
	r.ledger.Report(scrub.Entry{Key: scrub.Key{Kind: kind, File: d.Owner, Object: d.ID}, Offset: d.Offset, Detail: d.Detail})
	return "listed for 'lfs find --damaged'; without another copy or parity, the bytes give EIO until they are overwritten", nil
}

// Remake makes the file of an object that has none, and says what it did. The bytes that the object had stay lost. x.Size counts only if the
// object has no record either.
func (r *Repairer) Remake(ctx context.Context, x Object) (done string, err error) {
	objects, _, err := openOffline(r.dev)
	if err != nil {
		return "", fmt.Errorf("ost: repair: %w", err)
	}
	defer objects.Cache.Close()
	if done, err = remakeFile(ctx, env.New(), objects.Repairer, x); errors.Is(err, errPassed) {
		return "gone meanwhile", nil
	}
	return done, err
}

// Cut cuts an object's file to the size in its record. If the object has no checksums yet, its record takes the size of the file instead.
// Precondition: the last stop was clean, and the file is longer.
func (r *Repairer) Cut(id fid.ObjectID) (done string, err error) {
	size, grown, err := r.offline.Cut(id)
	if err != nil {
		return "", fmt.Errorf("ost: repair: object %v: %w", id, err)
	}
	if grown {
		return fmt.Sprintf("set to the %d bytes of its file", size), nil
	}
	return fmt.Sprintf("cut to its %d bytes", size), nil
}
