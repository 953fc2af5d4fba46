package ofd

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// rescanBytes bounds how much a start reads of write-pending blocks. The others lose their checksums, and are the scrub's
// first work.
const rescanBytes = 256 << 20

// rescan brings the records and checksums of objects in line with their files, one object after the other. Nothing else
// runs meanwhile, and the objects are not in the cache, so it takes no locks.
type rescan struct {
	preserver Preserver
	tables    *tables
	sums      *checksums
	digests   *digests
	damage    *reporter
	metrics   *metrics
	log       *slog.Logger

	last      lastRun
	marks     map[fid.ObjectID]mark
	e         *env.Env
	buf       []byte
	readsLeft int64 // of rescanBytes

	ob *Object // the one that is being rescanned
}

// object puts one object's record and checksums right. Its mark goes last, so after another crash it is rescanned again.
func (r *rescan) object(ctx context.Context, id fid.ObjectID) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	r.e.Reset()
	ob := &Object{id: id, file: noFile{}}
	r.ob = ob
	if err := ob.readRecordLocked(r.tables.dev, r.e); err != nil {
		return err
	}
	was := ob.rec
	stored, marked := r.marks[id]
	file, err := r.tables.dev.Objects().Open(id)
	if err == nil {
		defer file.Close() //nolint:errcheck // It was only read.
		ob.file = file
		err = r.followFile(ctx, stored)
	} else if errors.Is(err, store.ErrNotFound) {
		r.noteMissingFile()
		err = nil
	}
	if IsDiskFault(err) {
		_ = r.damage.reportLocked(ob, DamageChecksum, 0, "the disk cannot read the object's file")
		return nil
	}
	if err != nil {
		return err
	}

	tx := r.tables.dev.Begin(r.e)
	changed := ob.rec != was || ob.unreadable
	needsRecord := ob.recorded || ob.rec.size > 0 || ob.rec.host > 0
	if changed && needsRecord {
		ob.putRecordLocked(tx, r.e)
		r.metrics.rescanned.Inc()
	}
	if marked {
		tx.Delete(TableMarks, objectKey(r.e, id))
	}
	if tx.Empty() {
		return nil
	}
	_, err = r.tables.publish(tx)
	return err
}

func (r *rescan) noteMissingFile() {
	switch ob := r.ob; {
	case !ob.recorded: // It was destroyed.
	case r.last.mayHaveDestroyed():
		ob.rec.unsure = true
	case !ob.rec.unsure:
		ob.size.Store(int64(ob.rec.size))
		_ = r.damage.reportShortLocked(ob, 0)
	}
}

// followFile takes size and blocks from the object's file, and recomputes the checksums of its write-pending blocks. A
// file that is as it was when its record was made keeps its blocks, which clients and the MDT know: the host may have added
// to its own count since.
func (r *rescan) followFile(ctx context.Context, stored mark) error {
	ob, rec := r.ob, &r.ob.rec
	fileSize, hostBlocks, err := ob.file.Stat()
	if err != nil {
		return err
	}
	neverWritten := !ob.recorded && fileSize == 0 && hostBlocks == 0
	if neverWritten || (ob.recorded && r.last.clean) {
		return nil
	}
	if uint64(fileSize) != rec.size {
		was := Attr{Size: rec.size, Blocks: rec.blocks, DataVersion: rec.upTo, Mtime: rec.mtime}
		if err := r.preserver.BeforeResize(r.e, ob.id, was); err != nil {
			return err
		}
	}
	// After a failed flush the host's cache may have bytes that are not on disk, and must not get a checksum.
	if cached, ok := ob.file.(interface{ DropCache() error }); ok {
		if err := cached.DropCache(); err != nil {
			return err
		}
	}
	m, behind := r.last.effectiveMark(ob, stored, uint64(fileSize))
	if behind && r.last.rolledBack {
		if err := r.preserver.Forgotten(r.e, ob.id); err != nil {
			return err
		}
	}
	if !ob.recorded && !rec.checksummed {
		if err := r.tables.listUnsummed(r.e, ob.id); err != nil {
			return err
		}
	}
	if d := storedDigest(ob.file); d.size > 0 {
		fileSize = min(fileSize, int64(d.size))
		if behind {
			if decided, err := r.decideByDigest(d, hostBlocks); decided || err != nil {
				return err
			}
		}
	}
	size := max(uint64(fileSize), m.leastSize(rec.size))
	ob.size.Store(int64(size))
	rec.endLossAt(size)
	if uint64(fileSize) < size {
		_ = r.damage.reportShortLocked(ob, uint64(fileSize))
	}
	if !m.hasFloor && size > rec.size && rec.size%BlockBytes != 0 {
		if err := r.extendLastBlock(m); err != nil {
			return err
		}
	}
	if m != (mark{}) || size > rec.size {
		if err := r.recompute(ctx, m, behind); err != nil {
			return err
		}
	}
	rec.unsure = false
	unchanged, err := rec.describes(ob.file, size, uint64(hostBlocks))
	if err != nil || (unchanged && ob.recorded) {
		return err
	}
	rec.size = size
	rec.host = uint64(hostBlocks)
	rec.blocks = ob.blocksFor(hostBlocks, fileSize, size)
	return nil
}

// decideByDigest decides on a file that may be newer than the tables, and reports whether it could. The stored checksums
// stay if they have the file's digest, and also if the file is damaged.
func (r *rescan) decideByDigest(d digest, hostBlocks int64) (decided bool, err error) {
	ob, rec := r.ob, &r.ob.rec
	if rec.size == d.size {
		b := basis{id: ob.id, size: d.size, checksummed: rec.checksummed, lost: rec.lost}
		if stored, known := r.digests.fromTable(r.e, b); known && stored == d {
			return true, nil
		}
	}
	mismatch, err := r.digests.check(ob, d)
	ob.noDigest.Store(true) // So that it is not checked a second time.
	if mismatch {
		rec.size = d.size
		rec.lost.End = d.size
		rec.host = uint64(hostBlocks)
		rec.blocks = ob.blocksFor(hostBlocks, 0, d.size)
	}
	return mismatch, err
}

// extendLastBlock recomputes the checksum of the block in which the record's size ends, for a file that has grown. Its
// older bytes must still match the stored checksum.
func (r *rescan) extendLastBlock(m mark) error {
	ob := r.ob
	start := blockStart(ob.rec.size)
	if anyContains(m.writePending(ob.rec.size), start) {
		return nil
	}
	s, err := r.sums.segment(r.e, ob, start/segmentBytes)
	if err != nil {
		return err
	}
	i := blockAt(start)
	if s.blocks[i].state != hasChecksum {
		return nil
	}
	sc := scratchOf(r.e)
	if err := sc.reading.read(ob.file, sc.block[:], start, ob.rec.size); err != nil {
		return err
	}
	olderBytesMatch := sc.reading.good(s, i)
	size := min(ob.Size(), start+BlockBytes)
	if err := sc.reading.read(ob.file, sc.block[:], start, size); err != nil {
		return err
	}
	if olderBytesMatch && sc.reading[i].fault == 0 {
		s.blocks[i].sum = sc.reading[i].sum
	} else if !sc.reading.good(s, i) {
		_ = r.damage.reportBlock(ob, start, sc.reading[i].fault)
		s.blocks[i].state = bad
	}
	// The checksum and the size that it is of go in one transaction: another crash must not part them.
	ob.rec.size = size
	ob.rec.host = hostUnknown
	tx := r.tables.dev.Begin(r.e)
	ob.basisLocked().put(tx, r.e, start/segmentBytes, s)
	ob.putRecordLocked(tx, r.e)
	_, err = r.tables.publish(tx)
	return err
}

// anyContains reports whether the byte at off is in one of list.
func anyContains(list []extent.Extent, off uint64) bool {
	return slices.ContainsFunc(list, func(ext extent.Extent) bool { return ext.Start <= off && off < ext.End })
}

// recomputed is what became of an object's write-pending blocks.
type recomputed struct {
	differed int64 // from their stored checksums
	unread   bool  // some have no checksum now
}

// recompute gives the write-pending blocks new checksums, or none, and removes those behind the object's end.
func (r *rescan) recompute(ctx context.Context, m mark, behind bool) error {
	ob := r.ob
	var total recomputed
	for _, ext := range m.writePending(ob.rec.size) {
		for !ext.Empty() {
			if err := ctx.Err(); err != nil {
				return err
			}
			index, ok, err := r.sums.nextSegment(r.e, ob, ext, ob.rec.checksummed)
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			part := ext.Intersect(segmentExtent(index))
			if err := r.recomputeSegment(part, &total); err != nil {
				return err
			}
			ext.Start = part.End
		}
	}
	r.metrics.recomputed.Add(total.differed)
	if behind && total.differed > 0 {
		r.log.Warn("an object has changed since the database was last right: its bytes are taken as they are",
			"object", ob.id.String(), "fid", ob.rec.owner.String(), "blocks", total.differed)
	}
	if total.unread {
		return r.tables.listUnsummed(r.e, ob.id)
	}
	return nil
}

// recomputeSegment does that for ext, the write-pending blocks of one segment. Damaged blocks stay so.
func (r *rescan) recomputeSegment(ext extent.Extent, total *recomputed) error {
	ob := r.ob
	size := ob.Size()
	index := ext.Start / segmentBytes
	s, err := r.sums.segment(r.e, ob, index)
	if err != nil {
		return err
	}
	fileSize, _, err := ob.file.Stat()
	if err != nil {
		return err
	}
	found := &scratchOf(r.e).reading
	data := ext.Intersect(extent.Extent{End: blockEnd(size)})
	isRead := r.readsLeft > 0 && !data.Empty()
	if isRead {
		r.readsLeft -= int64(data.Len())
		if err := found.read(ob.file, r.buf[:data.Len()], data.Start, size); err != nil {
			return err
		}
	}
	for off := ext.Start; off < ext.End; off += BlockBytes {
		i := blockAt(off)
		switch block := &s.blocks[i]; {
		case off >= size:
			*block = entry{}
		case block.damaged(), min(off+BlockBytes, size) > uint64(fileSize):
		case isRead && found[i].fault == 0:
			if !block.accepts(found[i].sum) {
				total.differed++
			}
			*block = entry{sum: found[i].sum}
		default:
			*block = entry{state: noChecksum}
			total.unread = true
		}
	}
	defer r.e.Reset()
	tx := r.tables.dev.Begin(r.e)
	ob.basisLocked().put(tx, r.e, index, s)
	_, err = r.tables.publish(tx)
	return err
}
