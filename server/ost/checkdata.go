package ost

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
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
)

// Damage is a damaged object.
type Damage struct {
	// Kind is ProblemDamagedData, ProblemShortObject or ProblemMissingObject.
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
		return []extent.Extent{{Start: blockStart(d.Offset), End: extent.EOF}}
	}
	return *d.blocks
}

// damagedRangesMax bounds the ranges of one object. The last one takes in all further damage.
const damagedRangesMax = 1024

// appendBlock adds the block at off, which is behind all of list.
func appendBlock(list []extent.Extent, off uint64) []extent.Extent {
	if n := len(list); n == damagedRangesMax || (n > 0 && list[n-1].End == off) {
		list[n-1].End = off + blockBytes
		return list
	}
	return append(list, extent.Extent{Start: off, End: off + blockBytes})
}

// KnownDamage returns the ranges of an object that its OST has recorded as damaged or lost.
func KnownDamage(ctx context.Context, records target.Records, id fid.ObjectID) (list []extent.Extent, err error) {
	key := id.AppendKey(nil)
	err = records.Scan(ctx, tableSums, key, func(k, v []byte) bool {
		if len(k) != segmentKeyBytes || !bytes.HasPrefix(k, key) {
			return false
		}
		var s segment
		unreadable := s.parse(v) != nil
		start := uint64(binary.BigEndian.Uint32(k[fid.ObjectKeySize:])) * segmentBytes
		for i, block := range s.blocks {
			if unreadable || block.damaged() {
				list = appendBlock(list, start+uint64(i)*blockBytes)
			}
		}
		return true
	})
	var r record
	if v, err := records.Get(ctx, tableObjects, key); err == nil && r.parse(v) == nil {
		list = append(list, r.lost)
	}
	return list, err
}

// Sums is a record of checksums as a checker sees it: of one MiB of an object, with how many of its blocks have none or are known to be damaged.
type Sums struct {
	ID                fid.ObjectID
	Offset            uint64
	Unsummed, Damaged int
}

// DecodeSums reads a record of the table sums.
func DecodeSums(k, v []byte) (Sums, error) {
	id, err := fid.ObjectFromKey(k)
	if err != nil || len(k) != segmentKeyBytes {
		return Sums{}, fmt.Errorf("a checksum record with a key of %d bytes", len(k))
	}
	sums := Sums{ID: id, Offset: uint64(binary.BigEndian.Uint32(k[fid.ObjectKeySize:])) * segmentBytes}
	var s segment
	err = s.parse(v)
	for _, n := range s.blocks {
		if n.damaged() {
			sums.Damaged++
		} else if n.state == unsummed {
			sums.Unsummed++
		}
	}
	return sums, err
}

// dataCheck is one run of CheckData.
type dataCheck struct {
	*step
	last   lastRun
	marks  map[fid.ObjectID]mark
	listed map[fid.ObjectID]bool
}

// CheckData reads the objects of a stopped OST that only chooses, or all if that is nil, and returns those that are damaged. It changes
// nothing. Blocks that a crash has left doubtful are not judged. progress, if not nil, hears how many objects were read.
func CheckData(ctx context.Context, dev store.Device, only func(fid.ObjectID) bool, progress func(uint64)) (found []Damage, err error) {
	o, err := open(Options{Name: offlineName, Device: dev})
	if err != nil {
		return nil, fmt.Errorf("ost: check: %w", err)
	}
	c := &dataCheck{step: o.newStep(), listed: map[fid.ObjectID]bool{}}
	for _, entry := range o.ledger.Entries() {
		c.listed[entry.Object] = c.listed[entry.Object] || entry.Kind != scrub.KindRecord
	}
	if c.last, _, err = readLastRun(dev); err == nil && !c.last.clean {
		c.marks, c.last.marksLost, err = readMarks(dev)
	}
	for id, n := (fid.ObjectID{}), uint64(1); err == nil; id.ID, n = id.ID+1, n+1 {
		var more bool
		if id, more, err = o.firstObject(tableObjects, id, false); err == nil && !more {
			return found, nil
		}
		if err = cmp.Or(err, ctx.Err()); err == nil && (only == nil || only(id)) {
			d := Damage{ID: id, Listed: c.listed[id]}
			err = c.object(ctx, &d)
			if d.Kind != "" {
				found = append(found, d)
			}
		}
		if id.ID == math.MaxUint64 {
			if id.Group++; id.Group == 0 {
				return found, err
			}
		}
		if progress != nil {
			progress(n)
		}
	}
	return nil, fmt.Errorf("ost: check: %w", err)
}

// object fills in d if its object is damaged.
func (c *dataCheck) object(ctx context.Context, d *Damage) error {
	c.e.Reset()
	ob := &object{id: d.ID}
	if err := c.o.loadRecordLocked(c.e, ob); err != nil || !ob.recorded {
		return err
	}
	d.Owner = ob.rec.owner
	var err error
	if ob.h, err = c.o.o.Device.Objects().Open(d.ID); err == nil {
		defer ob.h.Close() //nolint:errcheck // It was only read.
		err = c.file(ctx, ob, d)
	} else if errors.Is(err, store.ErrNotFound) {
		if !ob.rec.unsure && !c.last.mayHaveDestroyed() {
			d.Kind, d.Detail = ProblemMissingObject, fmt.Sprintf("its file is gone; it had %d bytes", ob.rec.size)
		}
		return nil
	}
	if diskFault(err) {
		d.Kind, d.Detail, err = ProblemDamagedData, err.Error(), nil
	}
	return err
}

func (c *dataCheck) file(ctx context.Context, ob *object, d *Damage) error {
	has, _, err := ob.h.Stat()
	if err != nil {
		return err
	}
	m, _ := c.last.markOf(ob, c.marks[ob.id], uint64(has))
	size := m.least(ob.rec.size)
	if uint64(has) < size {
		d.Kind, d.Offset, d.Detail = ProblemShortObject, uint64(has), fmt.Sprintf("its file has %d of %d bytes", has, size)
		return nil
	}
	ob.size.Store(int64(size))
	if err := c.o.checkIfUnsummed(ob); err != nil {
		return err
	}
	from, doubtful, r, count := pastCache(ob.h), m.doubtful(ob.rec.size), &scratchOf(c.e).reading, 0
	defer from.close()
	var blocks []extent.Extent
	more := ""
	if ob.rec.lost.End > segmentExtent(ob.rec.lost.Start/segmentBytes).End { // Lost segments may be skipped.
		more = " or more"
	}
	for rest := (extent.Extent{End: blockEnd(size)}); ; {
		index, ok, err := c.o.nextToVerify(c.e, ob, rest)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if !ok {
			d.blocks = new(append(blocks, ob.rec.lost))
			return nil
		}
		part := rest.Intersect(segmentExtent(index))
		if err := r.read(from, c.buf[:part.Len()], part.Start, size); err != nil {
			return err
		}
		s, err := c.o.segmentOf(c.e, ob, index)
		if err != nil {
			return err
		}
		for off := part.Start; off < part.End; off += blockBytes {
			if i := blockAt(off); !r.good(s, i) && (s.blocks[i].damaged() || !doubts(doubtful, off)) {
				blocks = appendBlock(blocks, off)
				if count++; count == 1 {
					d.Offset = off
				}
				d.Kind = ProblemDamagedData
				d.Detail = fmt.Sprintf("blocks of 4 KiB that are damaged or lost: %d%s, the first at byte %d", count, more, d.Offset)
			}
		}
		rest.Start = part.End
	}
}
