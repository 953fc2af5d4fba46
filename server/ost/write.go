package ost

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
)

// This file changes an object's bytes together with their checksums. The caller of each function has passed beginChange.

// writeRuns writes a request's bulk to the runs in e's scratch.
func (o *OST) writeRuns(ctx context.Context, e *env.Env, c *rpc.Call, ob *object) error {
	at := 0
	for _, run := range scratchOf(e).runs {
		if run.Empty() {
			continue
		}
		var known []uint32 // the sums of the run's whole blocks, if they are pages of the bulk
		if first := at + int(blockEnd(run.Start)-run.Start); first%blockBytes == 0 {
			known = c.PageSums[min(first/blockBytes, len(c.PageSums)):]
		}
		if err := o.writeRun(ctx, e, ob, c.Bulk[at:][:run.Len()], run.Start, known); err != nil {
			return fmt.Errorf("ost: write of %d bytes at %d of object %v: %w", run.Len(), run.Start, ob.id, err)
		}
		at += int(run.Len())
	}
	if o.dirtySegments.Load() > dirtySegmentsMax {
		_, err := o.spill(ob)
		return err
	}
	return nil
}

// writeRun writes b at off. known are the crc32c of its whole blocks, as far as the caller has them.
func (o *OST) writeRun(ctx context.Context, e *env.Env, ob *object, b []byte, off uint64, known []uint32) error {
	sc, end := scratchOf(e), off+uint64(len(b))
	if fake, err := o.failIO("write"); err != nil {
		return err
	} else if fake {
		return ob.extend(end)
	}
	sc.entries = sc.entries[:0]
	for at := off; at < end; {
		next := min(end, blockStart(at)+blockBytes)
		var n entry
		switch part := b[at-off : next-off]; {
		case len(part) < blockBytes:
			var err error
			if n, err = o.patched(ctx, e, ob, at, part); err != nil {
				return err
			}
		case len(known) > 0:
			n.sum, known = known[0]^wire.ZeroPageSum, known[1:]
		default:
			n.sum = sumOf(part)
		}
		sc.entries, at = append(sc.entries, n), next
	}
	if err := o.writeFile(ob.h, ob.size.Load(), b, int64(off)); err != nil {
		return errors.Join(err, o.reconcile(e, ob, blockStart(off), sc.entries))
	}
	return o.putEntries(e, ob, blockStart(off), sc.entries, end)
}

// extend makes the object end bytes long at least, with zeros.
func (ob *object) extend(end uint64) error {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	size, _, err := ob.h.Stat()
	if err == nil && uint64(size) < end {
		err = ob.h.Truncate(int64(end))
	}
	if err == nil {
		ob.size.Store(max(ob.size.Load(), int64(end)))
	}
	return err
}

// patched is the entry that a block will have once part, which lies in it, is written at off. The bytes that stay are verified first. If they
// are damaged the block stays so, and that is on disk before the block changes: a crash must not make it doubtful.
func (o *OST) patched(ctx context.Context, e *env.Env, ob *object, off uint64, part []byte) (entry, error) {
	block, start, size := scratchOf(e).block[:], blockStart(off), uint64(ob.size.Load())
	from, used := int(off-start), int(min(size-min(size, start), blockBytes))
	right := blockBytes // how many of the block's first bytes are right
	if used == 0 || from == 0 && len(part) >= used {
		clear(block)
	} else if err := o.judge(e, ob, judgement{from: ob.h, buf: block, off: start}); isDamage(err) {
		if right, err = o.prepareDamaged(ctx, e, ob, start, used); err != nil {
			return entry{}, err
		}
	} else if err != nil {
		return entry{}, err
	}
	copy(block[from:], part)
	if from <= right {
		right = max(right, from+len(part))
	}
	if right < used {
		return lostEntry(block[:right]), nil
	}
	return entry{sum: sumOf(block)}, nil
}

// prepareDamaged readies the block at start for a partial write, and returns how many of its first bytes are right. judge has just read it into
// e's scratch; used bytes of it belong to the object.
func (o *OST) prepareDamaged(ctx context.Context, e *env.Env, ob *object, start uint64, used int) (int, error) {
	sc, i := scratchOf(e), blockAt(start)
	s, err := o.segmentOf(e, ob, start/segmentBytes)
	if err != nil {
		return 0, err
	}
	right := s.blocks[i].rewritten(sc.block[:])
	if !s.blocks[i].damaged() {
		s.blocks[i] = entry{state: lost}
		if err := o.replaceEntries(e, ob, extent.Extent{Start: start, End: start + blockBytes}, s); err != nil {
			return 0, err
		}
	}
	if err := o.o.Device.WaitCommitted(ctx, o.o.Device.Last()); err != nil {
		return 0, err
	}
	if sc.reading[i].fault == unreadable { // The host would have to read it to change a part of it.
		return 0, ob.h.WriteAt(sc.block[:used], int64(start))
	}
	return right, nil
}

// putEntries sets the entries of the blocks from off on, whose bytes are in the file, and makes the object end bytes long at least.
func (o *OST) putEntries(e *env.Env, ob *object, off uint64, list []entry, end uint64) error {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	for synced := false; len(list) > 0; {
		s, err := o.dirtyLocked(e, ob, off/segmentBytes)
		if err != nil {
			return err
		}
		part := s.blocks[blockAt(off):]
		part = part[:min(len(part), len(list))]
		if !synced && slices.ContainsFunc(part, entry.damaged) {
			// Else a crash could bring the damaged bytes back into a doubtful block.
			ob.mu.Unlock()
			err, synced = o.syncFile(ob), true
			ob.mu.Lock()
			if err != nil {
				return err
			}
			continue
		}
		copy(part, list)
		list, off = list[len(part):], off+uint64(len(part))*blockBytes
	}
	ob.size.Store(max(ob.size.Load(), int64(end)))
	return nil
}

// reconcile follows a change that has failed: each block from off on that has got its new bytes gets its entry of list. The others keep theirs.
func (o *OST) reconcile(e *env.Env, ob *object, off uint64, list []entry) error {
	sc := scratchOf(e)
	for ; len(list) > 0; list, off = list[1:], off+blockBytes {
		n, err := ob.h.ReadAt(sc.block[:], int64(off))
		if diskFault(err) {
			continue
		}
		if err != nil || n == 0 {
			return err
		}
		clear(sc.block[n:])
		if sum := sumOf(sc.block[:]); list[0].state == summed && list[0].sum == sum {
			if err := o.putEntries(e, ob, off, list[:1], off+uint64(n)); err != nil {
				return err
			}
		}
	}
	return nil
}

// zero runs apply, which makes the bytes of ext zeros or cuts them off.
func (o *OST) zero(ctx context.Context, e *env.Env, ob *object, ext extent.Extent, apply func() error) error {
	size := uint64(ob.size.Load())
	if ext.Start >= size || ext.Empty() {
		return apply()
	}
	if ext.End >= size {
		ext.End = blockEnd(size)
	}
	headEnd := min(blockEnd(ext.Start), ext.End)
	middle := extent.Extent{Start: headEnd, End: max(blockStart(ext.End), headEnd)}
	edges := [2]extent.Extent{{Start: ext.Start, End: middle.Start}, {Start: middle.End, End: ext.End}}
	var entries [2]entry
	for i, edge := range edges {
		if !edge.Empty() {
			var err error
			if entries[i], err = o.patched(ctx, e, ob, edge.Start, make([]byte, edge.Len())); err != nil {
				return err
			}
		}
	}
	failed := apply()
	if errors.Is(failed, syscall.EOPNOTSUPP) {
		return failed
	}
	set := func(off uint64, list []entry) error {
		if failed != nil {
			return o.reconcile(e, ob, off, list)
		}
		return o.putEntries(e, ob, off, list, 0)
	}
	var err error
	for i, edge := range edges {
		if !edge.Empty() && err == nil {
			err = set(blockStart(edge.Start), entries[i:i+1])
		}
	}
	if err == nil && failed == nil {
		err = o.trimLost(ob, middle)
	}
	if err == nil {
		err = o.zeroEntries(e, ob, middle, set)
	}
	return errors.Join(failed, err)
}

// zeroEntries calls set with entries of zeros for the whole blocks of ext, but for segments that have nothing else.
func (o *OST) zeroEntries(e *env.Env, ob *object, ext extent.Extent, set func(off uint64, list []entry) error) error {
	zeros := new(segment)
	for {
		list, err := o.segmentsIn(e, ob, ext, segmentBatch)
		if err != nil {
			return err
		}
		for _, index := range list {
			part := ext.Intersect(segmentExtent(index))
			if err := set(part.Start, zeros.entries(part)); err != nil {
				return err
			}
			ext.Start = part.End
		}
		if len(list) < segmentBatch && o.dirtySegments.Load() <= dirtySegmentsMax {
			return nil
		}
		if _, err := o.spill(ob); err != nil || len(list) < segmentBatch {
			return err
		}
	}
}
