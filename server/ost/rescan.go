package ost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// This file brings the records and checksums of single objects in line with their files, before anything is served. recover.go chooses them.

// rescanBytes bounds how much a start reads of doubtful blocks. The rest becomes unsummed, and is the scrub's first work.
const rescanBytes = 256 << 20

// suspect is an object that a rescan looks at.
type suspect struct {
	id   fid.ObjectID
	mark mark
	// marked says that the table hot has a key for it.
	marked bool
}

// rescan is one run over suspects.
type rescan struct {
	o    *OST
	e    *env.Env
	last lastRun
	left int64 // of rescanBytes
	buf  []byte
}

// changedSince reports whether the host says that a file has changed at t or later. One that is no file of the host may have.
func changedSince(h store.Object, t time.Time) bool {
	opener, ok := h.(store.Opener)
	if !ok {
		return true
	}
	f, err := opener.OpenFile()
	if err != nil {
		return true
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return true
	}
	tick := 20 * time.Millisecond // The kernel stamps files by a coarse clock.
	if st.Ctim.Nsec == 0 {
		tick = 2 * time.Second
	}
	return !time.Unix(st.Ctim.Unix()).Add(tick).Before(t)
}

// object puts one object's record and sums right, and removes its mark. A crash meanwhile leaves it a suspect.
func (r *rescan) object(ctx context.Context, s suspect) error {
	o, e := r.o, r.e
	e.Reset()
	ob := &object{id: s.id, h: noFile{}}
	if err := o.loadRecordLocked(e, ob); err != nil {
		return err
	}
	was := ob.rec
	h, err := o.o.Device.Objects().Open(s.id)
	switch {
	case err == nil:
		ob.h = h
		defer h.Close() //nolint:errcheck // It was only read.
		err = r.file(ctx, ob, s.mark)
	case !errors.Is(err, store.ErrNotFound):
	case ob.recorded && r.last.mayHaveDestroyed():
		ob.rec.unsure, err = true, nil
	case ob.recorded && !ob.rec.unsure:
		ob.size.Store(int64(ob.rec.size))
		_, err = o.reportShortLocked(ob, 0), nil
	default:
		err = nil
	}
	if diskFault(err) {
		_ = o.reportLocked(ob, scrub.KindChecksum, 0, "the disk cannot read the object's file")
		return nil
	}
	if err != nil {
		return err
	}
	tx := o.o.Device.Begin(e)
	if (ob.rec != was || ob.unreadable) && (ob.recorded || ob.rec.size > 0 || ob.rec.host > 0) {
		ob.saveLocked(tx, e)
		o.stats.rescanned.Inc()
	}
	if s.marked {
		tx.Delete(tableHot, objectKey(e, s.id))
	}
	if !tx.Empty() {
		_, err = target.Publish(o.o.Device, tx)
	}
	return err
}

// file takes size and blocks from an object's file, and settles its doubtful blocks. A file that is as it was when its record was made keeps
// its blocks, which clients and the MDT were told: the host may have added to its own figure since.
func (r *rescan) file(ctx context.Context, ob *object, m mark) error {
	has, blocks, err := ob.h.Stat()
	if err != nil || !ob.recorded && has == 0 && blocks == 0 || ob.recorded && r.last.clean {
		return err
	}
	if cached, ok := ob.h.(interface{ DropCache() error }); ok { // The last run may have ended with a failed flush.
		if err := cached.DropCache(); err != nil {
			return err
		}
	}
	rec := &ob.rec
	m, behind := r.last.markOf(ob, m, uint64(has))
	if !ob.recorded && !rec.summed {
		if err := r.o.listUnsummed(r.e, ob.id); err != nil {
			return err
		}
	}
	if d := storedDigest(ob.h); d.size > 0 {
		has = min(has, int64(d.size))
		if behind {
			if settled, err := r.byDigest(ob, d, blocks); settled || err != nil {
				return err
			}
		}
	}
	size := max(uint64(has), m.least(rec.size))
	ob.size.Store(int64(size))
	rec.loseNothingFrom(size)
	if uint64(has) < size {
		_ = r.o.reportShortLocked(ob, uint64(has))
	}
	if !m.hasFloor && size > rec.size && rec.size%blockBytes != 0 {
		if err := r.tail(ob, m); err != nil {
			return err
		}
	}
	if m != (mark{}) || size > rec.size {
		if err := r.settle(ctx, ob, m, behind); err != nil {
			return err
		}
	}
	rec.unsure = false
	if same, err := rec.describes(ob.h, size, uint64(blocks)); err != nil || same && ob.recorded {
		return err
	}
	rec.size, rec.host, rec.blocks = size, uint64(blocks), ob.blocksFor(blocks, has, size)
	return nil
}

// byDigest settles a file that may be newer than the tables, and reports whether it could. The stored checksums stay if they have the file's
// digest, and also if the file is damaged. host is its blocks.
func (r *rescan) byDigest(ob *object, d digest, host int64) (settled bool, err error) {
	rec := &ob.rec
	if rec.size == d.size {
		if stored, known := r.o.digestOfSums(r.e, basis{id: ob.id, size: d.size, summed: rec.summed, lost: rec.lost}); known && stored == d {
			return true, nil
		}
	}
	mismatch, err := r.o.checkDigest(ob, d)
	ob.digestSpent.Store(true)
	if mismatch {
		rec.size, rec.lost.End = d.size, d.size
		rec.host, rec.blocks = uint64(host), ob.blocksFor(host, 0, d.size)
	}
	return mismatch, err
}

// tail settles the block in which the record's size ends, for a file that has grown. Its older bytes must still match its sum.
func (r *rescan) tail(ob *object, m mark) error {
	sc, start := scratchOf(r.e), blockStart(ob.rec.size)
	if doubts(m.doubtful(ob.rec.size), start) {
		return nil
	}
	s, err := r.o.segmentOf(r.e, ob, start/segmentBytes)
	if err != nil {
		return err
	}
	i := blockAt(start)
	if s.blocks[i].state != summed {
		return nil
	}
	if err := sc.reading.read(ob.h, sc.block[:], start, ob.rec.size); err != nil {
		return err
	}
	size := min(uint64(ob.size.Load()), start+blockBytes)
	good := sc.reading.good(s, i)
	if err := sc.reading.read(ob.h, sc.block[:], start, size); err != nil {
		return err
	}
	if good && sc.reading[i].fault == 0 {
		s.blocks[i].sum = sc.reading[i].sum
	} else if !sc.reading.good(s, i) {
		_ = r.o.reportBlock(ob, start, sc.reading[i].fault)
		s.blocks[i].state = bad
	}
	// The sum and the size that it is of go in one transaction: another crash must not part them.
	ob.rec.size, ob.rec.host = size, hostUnknown
	tx := r.o.o.Device.Begin(r.e)
	putSegment(tx, r.e, ob.basisLocked(), start/segmentBytes, s)
	ob.saveLocked(tx, r.e)
	_, err = target.Publish(r.o.o.Device, tx)
	return err
}

// doubts reports whether the byte at off is in one of list.
func doubts(list []extent.Extent, off uint64) bool {
	return slices.ContainsFunc(list, func(ext extent.Extent) bool { return ext.Start <= off && off < ext.End })
}

func (r *rescan) put(ob *object, index uint64, s *segment) error {
	tx := r.o.o.Device.Begin(r.e)
	putSegment(tx, r.e, ob.basisLocked(), index, s)
	_, err := target.Publish(r.o.o.Device, tx)
	r.e.Reset()
	return err
}

// settle gives the doubtful blocks of an object new sums, or none, and removes those behind its end.
func (r *rescan) settle(ctx context.Context, ob *object, m mark, behind bool) error {
	var total settled
	for _, ext := range m.doubtful(ob.rec.size) {
		for !ext.Empty() {
			index, ok, err := r.o.nextSegment(r.e, ob, ext, ob.rec.summed)
			if err == nil && ok {
				part := ext.Intersect(segmentExtent(index))
				err, ext.Start = r.segment(ob, part, &total), part.End
			}
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			if !ok {
				break
			}
		}
	}
	r.o.stats.resummed.Add(total.differed)
	if behind && total.differed > 0 {
		r.o.o.Log.Warn("an object has changed since the database was last right: its bytes are taken as they are", "target", r.o.o.Name,
			"object", ob.id.String(), "fid", ob.rec.owner.String(), "blocks", total.differed)
	}
	if total.unsummed {
		return r.o.listUnsummed(r.e, ob.id)
	}
	return nil
}

// settled is what became of doubtful blocks.
type settled struct {
	differed int64 // from their sums
	unsummed bool
}

// segment settles ext, the doubtful blocks of one segment. Damaged blocks stay so.
func (r *rescan) segment(ob *object, ext extent.Extent, total *settled) error {
	sc, size := scratchOf(r.e), uint64(ob.size.Load())
	s, err := r.o.segmentOf(r.e, ob, ext.Start/segmentBytes)
	if err != nil {
		return err
	}
	has, _, err := ob.h.Stat()
	if err != nil {
		return err
	}
	data := ext.Intersect(extent.Extent{End: blockEnd(size)})
	read := r.left > 0 && !data.Empty()
	if read {
		r.left -= int64(data.Len())
		if err := sc.reading.read(ob.h, r.buf[:data.Len()], data.Start, size); err != nil {
			return err
		}
	}
	for off, i := ext.Start, blockAt(ext.Start); off < ext.End; off, i = off+blockBytes, i+1 {
		switch n := &s.blocks[i]; {
		case off >= size:
			*n = entry{}
		case n.damaged(), min(off+blockBytes, size) > uint64(has):
		case read && sc.reading[i].fault == 0:
			if !n.accepts(sc.reading[i].sum) {
				total.differed++
			}
			*n = entry{sum: sc.reading[i].sum}
		default:
			*n, total.unsummed = entry{state: unsummed}, true
		}
	}
	return r.put(ob, ext.Start/segmentBytes, s)
}

// nextSegment finds the first segment that ext touches and that has a record. If data is set, one with data in the file counts too.
func (o *OST) nextSegment(e *env.Env, ob *object, ext extent.Extent, data bool) (index uint64, ok bool, err error) {
	index = math.MaxUint64
	if data {
		at, err := ob.h.SeekData(int64(ext.Start))
		if diskFault(err) && ext.Start < uint64(ob.size.Load()) {
			at, err = int64(ext.Start), nil
		}
		if err == nil && uint64(at) < ext.End {
			index = uint64(at) / segmentBytes
			ext.End = index * segmentBytes
		} else if err != nil && !errors.Is(err, store.ErrNotFound) {
			return 0, false, fmt.Errorf("ost: seek in object %v: %w", ob.id, err)
		}
	}
	list, err := o.recordedSegments(e, ob, ext, 1)
	if len(list) > 0 {
		index = list[0]
	}
	return index, index != math.MaxUint64, err
}
