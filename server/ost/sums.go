package ost

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// This file finds and stores an object's checksums. Only changed segments are kept in memory, until the next commit; all others are read
// from the table each time.

// dirtySegmentsMax bounds the changed segments of an OST: 32 MiB. Above it, a writer publishes those of its object at once.
const dirtySegmentsMax = 1 << 14

// basis is what gives a meaning to the absence of a segment's record.
type basis struct {
	id     fid.ObjectID
	size   uint64
	summed bool
	lost   extent.Extent
}

func (ob *object) basisLocked() basis {
	return basis{id: ob.id, size: uint64(ob.size.Load()), summed: ob.rec.summed, lost: ob.rec.lost}
}

// load reads a segment from the table. A damaged record is no error: its blocks are unsummed.
func (b basis) load(kv store.KV, e *env.Env, index uint64, s *segment) error {
	start := index * segmentBytes
	if start >= b.size {
		*s = segment{}
		return nil
	}
	e = scratchOf(e).sumsEnv()
	v, err := kv.Get(e, tableSums, segmentKey(e, b.id, index))
	absent := errors.Is(err, store.ErrNotFound)
	if err != nil && !absent && !errors.Is(err, store.ErrDamaged) {
		return err
	}
	if err == nil && s.parse(v) == nil {
		return nil
	}
	*s = segment{unreadable: !absent}
	if b.summed && absent && b.lost.Empty() {
		return nil
	}
	for i := 0; i < segmentBlocks && start < b.size; i, start = i+1, start+blockBytes {
		if b.lost.Overlaps(extent.Extent{Start: start, End: start + blockBytes}) {
			s.blocks[i].state = lost
		} else if !b.summed || !absent {
			s.blocks[i].state, s.unrecorded = unsummed, true
		}
	}
	return nil
}

// segmentOf returns a copy of a segment in e's scratch, valid until the next call.
func (o *OST) segmentOf(e *env.Env, ob *object, index uint64) (*segment, error) {
	s := &scratchOf(e).segment
	spent := ob.digestSpent.Load() // Before the record, which then has the digest's verdict.
	ob.mu.Lock()
	if p := ob.pending; p != nil && p.dirty[index] != nil {
		*s = *p.dirty[index]
		ob.mu.Unlock()
		return s, nil
	}
	b := ob.basisLocked()
	ob.mu.Unlock()
	if err := b.load(o.o.Device, e, index, s); err != nil || !s.unrecorded || spent {
		return s, err
	}
	if err := o.spendDigest(ob, true); err != nil {
		return s, err
	}
	b.lost = ob.lostExtent()
	return s, b.load(o.o.Device, e, index, s)
}

// dirtyLocked returns a segment for the caller to change.
// Precondition: the caller holds a range of ob, and publishes the change by a commit or by spill.
func (o *OST) dirtyLocked(e *env.Env, ob *object, index uint64) (*segment, error) {
	s := ob.pending.dirty[index]
	if s == nil {
		s = o.segments.Get().(*segment)
		if err := ob.basisLocked().load(o.o.Device, e, index, s); err != nil {
			o.segments.Put(s)
			return nil, err
		}
		s.unreadable = false
		ob.pending.dirty[index] = s
		o.dirtySegments.Add(1)
	}
	s.changed = true
	return s, nil
}

// putSegment adds a segment to tx. One of zeros needs no record, except where its absence would mean a loss.
func putSegment(tx *store.Tx, e *env.Env, b basis, index uint64, s *segment) {
	key := segmentKey(e, b.id, index)
	if v, zeros := s.encode(e); zeros && !b.lost.Overlaps(segmentExtent(index)) {
		tx.Delete(tableSums, key)
	} else {
		tx.Put(tableSums, key, v)
	}
}

// putSumsLocked adds the object's changed segments to tx.
// Precondition: pubMu is held until tx is published and dropSumsLocked has run.
func (ob *object) putSumsLocked(tx *store.Tx, e *env.Env) {
	b := ob.basisLocked()
	for index, s := range ob.pending.dirty {
		if s.changed {
			putSegment(tx, e, b, index, s)
			s.changed = false
		}
	}
}

// dropSumsLocked frees the segments that the table has.
func (o *OST) dropSumsLocked(ob *object) {
	if ob.pending == nil {
		return
	}
	for index, s := range ob.pending.dirty {
		if !s.changed || ob.gone {
			delete(ob.pending.dirty, index)
			o.segments.Put(s)
			o.dirtySegments.Add(-1)
		}
	}
}

// spill publishes an object's record and changed segments between commits. That needs no flush, because every change below the sealed size is
// marked already. It does not wait.
// Precondition: the caller holds a range of ob.
func (o *OST) spill(ob *object) (store.Transno, error) {
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	e, p := o.pubEnv, ob.pending
	e.Reset()
	tx := o.o.Device.Begin(e)
	if _, unflushed := p.unflushed(); unflushed {
		m := p.mark
		m.hasFloor, m.floor = true, p.sealed // The sum of the block at that size may be newer than the record.
		o.putMarkLocked(tx, e, ob, m)
	}
	ob.putSumsLocked(tx, e)
	ob.saveLocked(tx, e)
	n, err := target.Publish(o.o.Device, tx)
	if err == nil {
		o.dropSumsLocked(ob)
	}
	return n, err
}

// segmentBatch is how many segments are listed, or published, at once.
const segmentBatch = 256

// segmentsIn is recordedSegments with the segments of the lost extent: all that may hold something but zeros and unsummed blocks.
func (o *OST) segmentsIn(e *env.Env, ob *object, ext extent.Extent, most int) ([]uint64, error) {
	list, err := o.recordedSegments(e, ob, ext, most)
	if gap := ob.lostExtent().Intersect(ext); !gap.Empty() {
		for index, n := gap.Start/segmentBytes, 0; index <= (gap.End-1)/segmentBytes && n < most; index, n = index+1, n+1 {
			list = append(list, index)
		}
	}
	return lowest(list, most), err
}

func (ob *object) lostExtent() extent.Extent {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return ob.rec.lost
}

// lowest sorts list and returns up to n distinct numbers from its start.
func lowest(list []uint64, n int) []uint64 {
	slices.Sort(list)
	list = slices.Compact(list)
	return list[:min(len(list), n)]
}

// recordedSegments lists, in order, the segments that ext touches and that have a record or have changed. The list ends after most entries.
func (o *OST) recordedSegments(e *env.Env, ob *object, ext extent.Extent, most int) (list []uint64, err error) {
	if ext.End = min(ext.End, MaxObjectBytes); ext.Empty() {
		return nil, nil
	}
	first, last := ext.Start/segmentBytes, (ext.End-1)/segmentBytes
	ob.mu.Lock()
	if ob.pending != nil { // Before the table, where they may go meanwhile.
		for index := range ob.pending.dirty {
			if first <= index && index <= last {
				list = append(list, index)
			}
		}
	}
	ob.mu.Unlock()
	stored, err := storedSegments(o.o.Device, scratchOf(e).sumsEnv(), ob.id, [2]uint64{first, last}, most)
	return lowest(append(list, stored...), most), err
}

// storedSegments lists the segments from span[0] to span[1] that have a record or at whose key a Damage begins, each once. The list ends after
// most entries.
func storedSegments(kv store.KV, e *env.Env, id fid.ObjectID, span [2]uint64, most int) (list []uint64, err error) {
	keys := store.Range{Table: tableSums, From: segmentKey(e, id, span[0]), To: segmentKey(e, id, span[1]+1)}
	add := func(k, _ []byte) bool {
		if len(k) == segmentKeyBytes {
			if index := uint64(binary.BigEndian.Uint32(k[fid.ObjectKeySize:])); len(list) == 0 || index != list[len(list)-1] {
				list = append(list, index)
			}
		}
		return len(list) < most
	}
	err = store.ScanReadable(kv, e, keys, add, func(d *store.Damage) bool {
		return bytes.Compare(d.From, keys.From) < 0 || add(d.From, nil)
	})
	return list, err
}

// deleteSums adds to tx the removal of an object's checksums. It publishes tx whenever it has grown large, and empties it.
func deleteSums(kv store.KV, tx *store.Tx, e *env.Env, id fid.ObjectID) error {
	for first := uint64(0); ; {
		list, err := storedSegments(kv, scratchOf(e).sumsEnv(), id, [2]uint64{first, MaxObjectBytes / segmentBytes}, segmentBatch)
		for _, index := range list {
			tx.Delete(tableSums, segmentKey(e, id, index))
			first = index + 1
		}
		if err != nil || len(list) < segmentBatch {
			return err
		}
		if _, err := target.Publish(kv, tx); err != nil {
			return err
		}
		tx.Reset()
	}
}
