package ost

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// This file holds the objects of a stopped OST against their records and checksums.

// Kinds of damage to objects. No repair brings the bytes back: they give EIO until they are overwritten, truncated away or removed.
const (
	// ProblemDamagedData: blocks do not match their checksums, cannot be read, or were lost earlier.
	ProblemDamagedData ProblemKind = "damaged-data"
	// ProblemShortObject: an object's file is shorter than its record says.
	ProblemShortObject ProblemKind = "short-object"
	// ProblemDamagedHistory: bytes that only snapshots have of an object are damaged or missing.
	ProblemDamagedHistory ProblemKind = "damaged-history"
)

// Damage is a damaged object.
type Damage struct {
	// Kind is ProblemDamagedData, ProblemShortObject, ProblemMissingObject or ProblemDamagedHistory.
	Kind  ProblemKind
	ID    fid.ObjectID
	Owner fid.FID
	// Offset is the first byte that is damaged.
	Offset uint64
	Detail string
	// Listed says that the OST's list of damaged files has the object.
	Listed bool
	// blocks is nil if all from Offset on may be damaged. The pointer keeps the type comparable.
	blocks *[]extent.Extent
}

// Ranges returns ranges that contain all damaged blocks.
func (d Damage) Ranges() []extent.Extent {
	if d.blocks == nil {
		return []extent.Extent{{Start: d.Offset &^ (ofd.BlockBytes - 1), End: extent.EOF}}
	}
	return *d.blocks
}

// KnownDamage returns the ranges of an object that its OST has recorded as damaged or lost.
func KnownDamage(ctx context.Context, records target.Records, id fid.ObjectID) (list []extent.Extent, err error) {
	return ofd.KnownDamage(ctx, records, id)
}

// Sums is a record of checksums as a checker sees it: of one MiB of an object, with how many of its blocks have none or are known to be damaged.
type Sums struct {
	ID                fid.ObjectID
	Offset            uint64
	Unsummed, Damaged int
}

// DecodeSums reads a record of the table sums.
func DecodeSums(k, v []byte) (Sums, error) {
	summary, err := ofd.DecodeSegment(k, v)
	return Sums(summary), err
}

// CheckData reads the objects of a stopped OST that only chooses, or all if that is nil, and returns those that are damaged. It changes
// nothing. Blocks that a crash has left write-pending are skipped. progress, if not nil, hears how many objects were read.
func CheckData(ctx context.Context, dev store.Device, only func(fid.ObjectID) bool, progress func(uint64)) (found []Damage, err error) {
	objects, ledger, err := openOffline(dev)
	if err != nil {
		return nil, fmt.Errorf("ost: check: %w", err)
	}
	listed := map[fid.ObjectID]bool{}
	for _, entry := range ledger.Entries() {
		if entry.Kind != scrub.KindRecord {
			listed[entry.Object] = true
		}
	}
	findings, err := objects.Scrubber.CheckData(ctx, only, progress)
	if err != nil {
		return nil, fmt.Errorf("ost: check: %w", err)
	}
	for _, f := range findings {
		d := Damage{Kind: ProblemDamagedData, ID: f.Object, Owner: f.File, Offset: f.Offset, Detail: f.Detail, Listed: listed[f.Object]}
		switch f.Kind {
		case ofd.DamageShort:
			d.Kind = ProblemShortObject
		case ofd.DamageMissing:
			d.Kind = ProblemMissingObject
		}
		if f.Ranges != nil {
			d.blocks = &f.Ranges
		}
		found = append(found, d)
	}
	history, err := checkHistory(ctx, dev, objects, ledger)
	return append(found, history...), err
}
