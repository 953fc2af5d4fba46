package ofd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// This file checks the objects of a stopped OST against their records and checksums.

// Finding is a damaged object, as CheckData finds it. Its Kind is DamageChecksum, DamageShort or DamageMissing.
type Finding struct {
	Damage
	// Ranges contain all damaged blocks. They are nil if all from Offset on may be damaged.
	Ranges []extent.Extent
}

// damagedRangesMax bounds the ranges of one object. The last one takes in all further damage.
const damagedRangesMax = 1024

// appendBlock adds the block at off, which is behind all of list.
func appendBlock(list []extent.Extent, off uint64) []extent.Extent {
	if n := len(list); n == damagedRangesMax || (n > 0 && list[n-1].End == off) {
		list[n-1].End = off + BlockBytes
		return list
	}
	return append(list, blockExtent(off))
}

// Records are an OST's tables as a checker reads them, from the device or over the network.
type Records interface {
	Scan(ctx context.Context, t store.Table, from []byte, fn func(key, value []byte) bool) error
	Get(ctx context.Context, t store.Table, key []byte) ([]byte, error)
}

// KnownDamage returns the ranges of an object that the tables have as damaged or lost.
func KnownDamage(ctx context.Context, records Records, id fid.ObjectID) (list []extent.Extent, err error) {
	key := id.AppendKey(nil)
	err = records.Scan(ctx, TableSums, key, func(k, v []byte) bool {
		index, ok := segmentIndex(k)
		if !ok || !bytes.HasPrefix(k, key) {
			return false
		}
		var s segment
		unreadable := s.parse(v) != nil
		for i, block := range s.blocks {
			if unreadable || block.damaged() {
				list = appendBlock(list, index*segmentBytes+uint64(i)*BlockBytes)
			}
		}
		return true
	})
	var r record
	if v, err := records.Get(ctx, TableObjects, key); err == nil && r.parse(v) == nil {
		list = append(list, r.lost)
	}
	return list, err
}

// dataCheck is one run of CheckData. Its objects are not in the cache, so it takes no locks.
type dataCheck struct {
	dev     store.Device
	sums    *checksums
	digests *digests

	last  lastRun
	marks map[fid.ObjectID]mark
	e     *env.Env
	buf   *[segmentBytes]byte
}

// CheckData reads the objects of a stopped OST that only chooses, or all if that is nil, and returns those that are
// damaged. It changes nothing, and skips write-pending blocks. progress, if not nil, is told how many objects were read.
// Precondition: Recovery has not run.
func (s *Scrubber) CheckData(
	ctx context.Context, only func(fid.ObjectID) bool, progress func(uint64),
) (found []Finding, err error) {
	c := &dataCheck{dev: s.tables.dev, sums: s.sums, digests: s.digests, e: env.New(), buf: s.buffers.get()}
	defer s.buffers.put(c.buf)
	if c.last, err = readLastRun(c.dev); err != nil {
		return nil, err
	}
	if !c.last.clean {
		if c.marks, c.last.marksLost, err = readMarks(c.dev); err != nil {
			return nil, err
		}
	}
	var from fid.ObjectID
	for count := uint64(1); ; count++ {
		id, more, err := s.tables.firstObject(TableObjects, from)
		if err != nil || !more {
			return found, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if only == nil || only(id) {
			f, err := c.object(ctx, id)
			if err != nil {
				return nil, err
			}
			if f.Kind != "" {
				found = append(found, f)
			}
		}
		if progress != nil {
			progress(count)
		}
		switch {
		case id.ID < math.MaxUint64:
			from = fid.ObjectID{Group: id.Group, ID: id.ID + 1}
		case id.Group < math.MaxUint32:
			from = fid.ObjectID{Group: id.Group + 1}
		default:
			return found, nil
		}
	}
}

// object checks one object. The finding has no Kind if that is intact.
func (c *dataCheck) object(ctx context.Context, id fid.ObjectID) (f Finding, err error) {
	c.e.Reset()
	ob := &Object{id: id}
	if err := ob.readRecordLocked(c.dev, c.e); err != nil || !ob.recorded {
		return f, err
	}
	f.Object = id
	f.File = ob.rec.owner
	ob.file, err = c.dev.Objects().Open(id)
	if errors.Is(err, store.ErrNotFound) {
		if !ob.rec.unsure && !c.last.mayHaveDestroyed() {
			f.Kind = DamageMissing
			f.Detail = fmt.Sprintf("its file is gone; it had %d bytes", ob.rec.size)
		}
		return f, nil
	}
	if err == nil {
		defer ob.file.Close() //nolint:errcheck // It was only read.
		err = c.file(ctx, ob, &f)
	}
	if IsDiskFault(err) {
		f.Kind = DamageChecksum
		f.Detail = err.Error()
		return f, nil
	}
	return f, err
}

// file reads an object's file, and fills in f if that is damaged.
func (c *dataCheck) file(ctx context.Context, ob *Object, f *Finding) error {
	fileSize, _, err := ob.file.Stat()
	if err != nil {
		return err
	}
	m, _ := c.last.effectiveMark(ob, c.marks[ob.id], uint64(fileSize))
	size := m.leastSize(ob.rec.size)
	if uint64(fileSize) < size {
		f.Kind = DamageShort
		f.Offset = uint64(fileSize)
		f.Detail = fmt.Sprintf("its file has %d of %d bytes", fileSize, size)
		return nil
	}
	ob.size.Store(int64(size))
	if err := c.digests.checkIfChecksumsLost(ob); err != nil {
		return err
	}
	disk := openUncached(ob.file)
	defer disk.close()
	writePending := m.writePending(ob.rec.size)
	orMore := ""
	if gap := ob.rec.lost; gap.End > segmentStart(gap.Start)+segmentBytes { // Lost segments may be skipped.
		orMore = " or more"
	}
	read := &scratchOf(c.e).reading
	var ranges []extent.Extent
	count := 0
	for rest := (extent.Extent{End: blockEnd(size)}); ctx.Err() == nil; {
		index, ok, err := c.sums.nextToVerify(c.e, ob, rest)
		if err != nil {
			return err
		}
		if !ok {
			f.Ranges = append(ranges, ob.rec.lost)
			return nil
		}
		part := rest.Intersect(segmentExtent(index))
		if err := read.read(disk, c.buf[:part.Len()], part.Start, size); err != nil {
			return err
		}
		s, err := c.sums.segment(c.e, ob, index)
		if err != nil {
			return err
		}
		for off := part.Start; off < part.End; off += BlockBytes {
			i := blockAt(off)
			if read.good(s, i) || (!s.blocks[i].damaged() && anyContains(writePending, off)) {
				continue
			}
			ranges = appendBlock(ranges, off)
			count++
			f.Kind = DamageChecksum
			f.Offset = ranges[0].Start
			f.Detail = fmt.Sprintf("blocks of 4 KiB that are damaged or lost: %d%s, the first at byte %d",
				count, orMore, f.Offset)
		}
		rest.Start = part.End
	}
	return ctx.Err()
}
