package ost

import (
	"bytes"
	"cmp"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// This file tells the MDT's healer what an object's blocks hold. The caller of each function holds ob.io.

// zeroBlockIEEE is the CRC-32 (IEEE) of a block of zeros.
const zeroBlockIEEE = 0xc71c0011

// blockDigest is what copies are compared by. The stored checksum alone would not do: all blocks that end with their own crc32c, as the pages
// of some file systems and databases do, have the same one.
func blockDigest(block []byte, sum uint32) uint64 {
	return uint64(sum)<<32 | uint64(crc32.ChecksumIEEE(block[:blockBytes])^zeroBlockIEEE)
}

// describeBlocks fills in the reply to MAP or DIGEST, which has the object's size.
func (o *OST) describeBlocks(e *env.Env, ob *object, m *wirepb.HealRequest, r *wirepb.HealReply) error {
	rest := extent.Extent{Start: m.Start, End: min(m.End, blockEnd(r.Size))}
	if rest.Empty() {
		return nil
	}
	defer o.letGo(ob, o.hold(ob, claim{ext: rest}))
	var err error
	if r.Kinds, err = hostKinds(ob.h, rest, r.Size); err != nil {
		return err
	}
	from, digest := diskReader{Object: ob.h}, m.Verb == wirepb.HealRequest_DIGEST
	if m.Uncached {
		from = pastCache(ob.h)
		defer from.close()
	}
	var st *step
	if digest {
		st = o.newStep()
		defer st.end()
	}
	for read := &scratchOf(e).reading; !rest.Empty(); {
		part := rest.Intersect(segmentExtent(rest.Start / segmentBytes))
		if digest {
			if err := o.judge(e, ob, judgement{from: from, buf: st.buf[:part.Len()], off: part.Start}); err != nil && !isDamage(err) {
				return err
			}
		}
		s, err := o.segmentOf(e, ob, part.Start/segmentBytes)
		if err != nil {
			return err
		}
		for off := part.Start; off < part.End; off += blockBytes {
			i, kind := blockAt(off), &r.Kinds[(off-m.Start)/blockBytes]
			if digest {
				r.Digests = append(r.Digests, blockDigest(st.buf[off-part.Start:], read[i].sum))
			}
			if digest && !read.good(s, i) {
				*kind = wire.BlockDamaged
			} else if !s.blocks[i].accepts(0) { // A read finds out whether the host has lost it.
				*kind = wire.BlockData
			}
		}
		rest.Start = part.End
	}
	return nil
}

// hostKinds tells holes from data in ext, whole blocks of an object of size bytes. If the file is short or unreadable all count as data.
func hostKinds(h store.Object, ext extent.Extent, size uint64) ([]wire.BlockKind, error) {
	kinds := bytes.Repeat([]byte{wire.BlockData}, int(ext.Len()/blockBytes))
	has, blocks, err := h.Stat()
	if err != nil || uint64(has) < size || uint64(blocks) >= denseBlocks(size) && size > wire.BulkMax { // SEEK_HOLE would walk the rest of a dense file.
		return kinds, err
	}
	for at := ext.Start; at < ext.End; {
		data, err := h.SeekData(int64(at))
		if errors.Is(err, store.ErrNotFound) {
			data = int64(ext.End)
		} else if err != nil {
			break
		}
		end := min(blockStart(uint64(data)), ext.End)
		clear(kinds[(at-ext.Start)/blockBytes : (end-ext.Start)/blockBytes])
		if end == ext.End {
			break
		}
		hole, err := h.SeekHole(data)
		if err != nil {
			break
		}
		at = max(blockEnd(uint64(hole)), end+blockBytes)
	}
	return kinds, nil
}

// firstLoss is the first segment from off on that the object's file lacks, as an offset; extent.EOF if there is none.
func firstLoss(ob *object, off uint64) (uint64, error) {
	size := uint64(ob.size.Load())
	has, _, err := ob.h.Stat()
	if at := max(off, uint64(has)); at < size {
		return at &^ (segmentBytes - 1), err
	}
	return extent.EOF, err
}

// nextData is the offset of the first segment from off on that may be more than a hole, or extent.EOF.
func (o *OST) nextData(e *env.Env, ob *object, off uint64) (uint64, error) {
	rest := extent.Extent{Start: off, End: uint64(ob.size.Load())}
	if rest.Empty() {
		return extent.EOF, nil
	}
	next, err := firstLoss(ob, off)
	if err = cmp.Or(err, o.checkIfUnsummed(ob)); err != nil {
		return 0, err
	}
	if gap := ob.lostExtent().Intersect(rest); !gap.Empty() {
		next = min(next, gap.Start&^(segmentBytes-1))
	}
	index, ok, err := o.nextSegment(e, ob, rest, true)
	if ok {
		next = min(next, index*segmentBytes)
	}
	return next, err
}

// damageScanMax bounds the checksum records that one FIND_DAMAGE reads: those of 16 GiB.
const damageScanMax = 16384

// nextDamage is the offset of a segment from off on before which no block is known to be damaged, or extent.EOF.
func (o *OST) nextDamage(e *env.Env, ob *object, off uint64) (uint64, error) {
	next, err := firstLoss(ob, off)
	if err != nil {
		return 0, err
	}
	ob.mu.Lock()
	file := ob.rec.owner
	ob.mu.Unlock()
	for _, entry := range o.damageOf(ob.id, file) { // A block without a checksum that cannot be read leaves no other trace.
		if entry.Offset >= off {
			next = min(next, entry.Offset&^(segmentBytes-1))
		}
	}
	list, err := o.segmentsIn(e, ob, extent.Extent{Start: off, End: min(next, uint64(ob.size.Load()))}, damageScanMax)
	for i, index := range list {
		s, err := o.segmentOf(e, ob, index)
		if err != nil || i == damageScanMax-1 || slices.ContainsFunc(s.blocks[:], entry.damaged) {
			return index * segmentBytes, err
		}
	}
	return next, err
}
