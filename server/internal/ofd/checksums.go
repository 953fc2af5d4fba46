package ofd

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

const (
	// dirtySegmentsMax bounds the changed segments in memory: 32 MiB. Above it, a writer publishes its object's at once.
	dirtySegmentsMax = 1 << 14
	// segmentBatch is how many segments are listed, or published, at once.
	segmentBatch = 256
)

// checksums finds, changes and stores the checksums of objects. Only changed segments are in memory, with their object,
// until the next commit. All others are read from TableSums each time.
type checksums struct {
	tables  *tables
	intents *intents
	digests *digests
	damage  *reporter

	spare sync.Pool    // of *segment
	dirty atomic.Int64 // counts the changed segments of all objects
}

// basis is the part of an object's state that says what a segment without a record holds.
type basis struct {
	id          fid.ObjectID
	size        uint64
	checksummed bool
	lost        extent.Extent
}

func (ob *Object) basisLocked() basis {
	return basis{id: ob.id, size: ob.Size(), checksummed: ob.rec.checksummed, lost: ob.rec.lost}
}

// load reads a segment from the table. A damaged record is no error: its blocks have no checksum.
func (b basis) load(kv store.KV, e *env.Env, index uint64, s *segment) error {
	ext := segmentExtent(index)
	if ext.Start >= b.size {
		*s = segment{}
		return nil
	}
	e = lookupEnv(e)
	v, err := kv.Get(e, TableSums, segmentKey(e, b.id, index))
	absent := errors.Is(err, store.ErrNotFound)
	if err != nil && !absent && !errors.Is(err, store.ErrDamaged) {
		return err
	}
	if err == nil && s.parse(v) == nil {
		return nil
	}
	*s = segment{unreadable: !absent}
	zeros := b.checksummed && absent
	if zeros && b.lost.Empty() {
		return nil
	}
	for off := ext.Start; off < min(ext.End, b.size); off += BlockBytes {
		switch {
		case b.lost.Overlaps(blockExtent(off)):
			s.blocks[blockAt(off)].state = lost
		case !zeros:
			s.blocks[blockAt(off)].state = noChecksum
			s.unrecorded = true
		}
	}
	return nil
}

// put adds a segment to tx. One of zeros needs no record, except where its absence would mean a loss.
func (b basis) put(tx *store.Tx, e *env.Env, index uint64, s *segment) {
	key := segmentKey(e, b.id, index)
	if v, zeros := s.encode(e); zeros && !b.lost.Overlaps(segmentExtent(index)) {
		tx.Delete(TableSums, key)
	} else {
		tx.Put(TableSums, key, v)
	}
}

// segment returns a copy of a segment in e's scratch, valid until the next call.
func (c *checksums) segment(e *env.Env, ob *Object, index uint64) (*segment, error) {
	s := &scratchOf(e).segment
	noDigest := ob.noDigest.Load() // Before the record is read, which then has the result of the digest's check.
	ob.mu.Lock()
	if p := ob.pending; p != nil && p.dirty[index] != nil {
		*s = *p.dirty[index]
		ob.mu.Unlock()
		return s, nil
	}
	b := ob.basisLocked()
	ob.mu.Unlock()
	if err := b.load(c.tables.dev, e, index, s); err != nil {
		return s, err
	}
	if !s.unrecorded || noDigest {
		return s, nil
	}
	// Checksums are missing, so only the digest can tell whether the bytes are intact.
	if err := c.digests.remove(ob, checkFirst); err != nil {
		return s, err
	}
	b.lost = ob.lostExtent()
	return s, b.load(c.tables.dev, e, index, s)
}

// dirtyLocked returns a segment for the caller to change.
// Precondition: the caller has a range lock, and the change is published by a commit or by spill.
func (c *checksums) dirtyLocked(e *env.Env, ob *Object, index uint64) (*segment, error) {
	s := ob.pending.dirty[index]
	if s == nil {
		s = c.newSegment()
		if err := ob.basisLocked().load(c.tables.dev, e, index, s); err != nil {
			c.spare.Put(s)
			return nil, err
		}
		s.unreadable = false
		ob.pending.dirty[index] = s
		c.dirty.Add(1)
	}
	s.changed = true
	return s, nil
}

func (c *checksums) newSegment() *segment {
	if s, ok := c.spare.Get().(*segment); ok {
		return s
	}
	return new(segment)
}

// overBound reports whether changed segments take more memory than they may.
func (c *checksums) overBound() bool { return c.dirty.Load() > dirtySegmentsMax }

// putDirtyLocked adds an object's changed segments to tx.
// Precondition: tables.mu is held until tx is published and dropPublishedLocked has run.
func (c *checksums) putDirtyLocked(tx *store.Tx, e *env.Env, ob *Object) {
	b := ob.basisLocked()
	for index, s := range ob.pending.dirty {
		if s.changed {
			b.put(tx, e, index, s)
			s.changed = false
		}
	}
}

// dropPublishedLocked frees the segments that the table has, and all of a destroyed object.
func (c *checksums) dropPublishedLocked(ob *Object) {
	if ob.pending == nil {
		return
	}
	for index, s := range ob.pending.dirty {
		if !s.changed || ob.destroyed {
			delete(ob.pending.dirty, index)
			c.spare.Put(s)
			c.dirty.Add(-1)
		}
	}
}

// spill publishes an object's record and changed segments between commits, and does not wait. That needs no flush, because
// every change below the sealed size is marked already.
// Precondition: the caller has a range lock.
func (c *checksums) spill(ob *Object) (store.Transno, error) {
	c.tables.mu.Lock()
	defer c.tables.mu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	tx, e := c.tables.beginLocked()
	if _, unflushed := ob.pending.unflushed(); unflushed {
		m := ob.pending.intent.mark
		m.setFloor(ob.pending.intent.sealed) // The checksum of the block at that size may be newer than the record.
		c.intents.putLocked(tx, e, ob, m)
	}
	c.putDirtyLocked(tx, e, ob)
	ob.putRecordLocked(tx, e)
	n, err := c.tables.publish(tx)
	if err == nil {
		c.dropPublishedLocked(ob)
	}
	return n, err
}

// replace publishes what s says of the blocks of ext, whose bytes have not changed.
// Precondition: the caller has locked their range.
func (c *checksums) replace(e *env.Env, ob *Object, ext extent.Extent, s *segment) error {
	ob.mu.Lock()
	dirty, err := c.dirtyLocked(e, ob, ext.Start/segmentBytes)
	if err == nil {
		copy(dirty.entries(ext), s.entries(ext))
	}
	ob.mu.Unlock()
	if err != nil {
		return err
	}
	_, err = c.spill(ob)
	return err
}

// recordedSegments lists, in order, up to limit segments that ext touches and that have a record or have changed.
func (c *checksums) recordedSegments(e *env.Env, ob *Object, ext extent.Extent, limit int) (list []uint64, err error) {
	ext.End = min(ext.End, MaxObjectBytes)
	if ext.Empty() {
		return nil, nil
	}
	span := segmentsOf(ext)
	ob.mu.Lock()
	if ob.pending != nil { // Before the table, to which they may move meanwhile.
		for index := range ob.pending.dirty {
			if span.first <= index && index <= span.last {
				list = append(list, index)
			}
		}
	}
	ob.mu.Unlock()
	stored, err := storedSegments(c.tables.dev, lookupEnv(e), ob.id, span, limit)
	return lowest(append(list, stored...), limit), err
}

// recordedOrLostSegments is recordedSegments with those of the lost extent: all that may hold something other than zeros
// and blocks without a checksum.
func (c *checksums) recordedOrLostSegments(e *env.Env, ob *Object, ext extent.Extent, limit int) ([]uint64, error) {
	list, err := c.recordedSegments(e, ob, ext, limit)
	if gap := ob.lostExtent().Intersect(ext); !gap.Empty() {
		span := segmentsOf(gap)
		for n := range min(span.last-span.first+1, uint64(limit)) {
			list = append(list, span.first+n)
		}
	}
	return lowest(list, limit), err
}

// nextSegment finds the first segment that ext touches and that has a record. With orData, one with data in the file
// counts too.
func (c *checksums) nextSegment(e *env.Env, ob *Object, ext extent.Extent, orData bool) (index uint64, ok bool, err error) {
	if orData {
		at, err := ob.file.SeekData(int64(ext.Start))
		if IsDiskFault(err) && ext.Start < ob.Size() { // A read will find out more.
			at = int64(ext.Start)
			err = nil
		}
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return 0, false, fmt.Errorf("ost: seek in object %v: %w", ob.id, err)
		}
		if err == nil && uint64(at) < ext.End {
			index = uint64(at) / segmentBytes
			ok = true
			ext.End = index * segmentBytes
		}
	}
	list, err := c.recordedSegments(e, ob, ext, 1)
	if len(list) > 0 {
		return list[0], true, err
	}
	return index, ok, err
}

// lowest sorts list and returns up to n distinct numbers from its start.
func lowest(list []uint64, n int) []uint64 {
	slices.Sort(list)
	list = slices.Compact(list)
	return list[:min(len(list), n)]
}

// segmentSpan is the segments from first to last, inclusive.
type segmentSpan struct{ first, last uint64 }

// segmentsOf returns the segments that ext touches. ext is not empty.
func segmentsOf(ext extent.Extent) segmentSpan {
	return segmentSpan{first: ext.Start / segmentBytes, last: (ext.End - 1) / segmentBytes}
}

// storedSegments lists up to limit segments of a span that have a record, or at whose key a damaged range begins.
func storedSegments(kv store.KV, e *env.Env, id fid.ObjectID, span segmentSpan, limit int) (list []uint64, err error) {
	keys := store.Range{Table: TableSums, From: segmentKey(e, id, span.first), To: segmentKey(e, id, span.last+1)}
	add := func(k, _ []byte) bool {
		if index, ok := segmentIndex(k); ok && (len(list) == 0 || index != list[len(list)-1]) {
			list = append(list, index)
		}
		return len(list) < limit
	}
	err = store.ScanReadable(kv, e, keys, add, func(d *store.Damage) bool {
		return bytes.Compare(d.From, keys.From) < 0 || add(d.From, nil)
	})
	return list, err
}

// deleteChecksums adds to tx the removal of an object's checksums. Whenever tx has grown large it is published and emptied.
func (t *tables) deleteChecksums(tx *store.Tx, e *env.Env, id fid.ObjectID) error {
	rest := segmentSpan{last: MaxObjectBytes / segmentBytes}
	for {
		list, err := storedSegments(t.dev, lookupEnv(e), id, rest, segmentBatch)
		for _, index := range list {
			tx.Delete(TableSums, segmentKey(e, id, index))
			rest.first = index + 1
		}
		if err != nil || len(list) < segmentBatch {
			return err
		}
		if _, err := t.publish(tx); err != nil {
			return err
		}
		tx.Reset()
	}
}
