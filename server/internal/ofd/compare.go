package ofd

import (
	"bytes"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/store"
)

// This file describes an object's blocks, for comparing and repairing the copies of a mirrored file.

// The kinds of blocks in BlockMap.Kinds.
const (
	// BlockHole is zeros that take no space.
	BlockHole = iota
	// BlockData is any other block that is not known to be damaged.
	BlockData
	// BlockDamaged cannot be read, or does not match its checksum.
	BlockDamaged
)

// BlockQuery asks for a BlockMap.
type BlockQuery struct {
	// Extent is whole blocks. The map ends with the last block below Size, which the caller has read from the object.
	Extent extent.Extent
	Size   uint64
	// Digests has the blocks read and verified. With Uncached they are read past the host's page cache.
	Digests, Uncached bool
}

// BlockMap has one element for each block.
type BlockMap struct {
	Kinds   []byte
	Digests []uint64
}

// zeroBlockIEEE is the CRC-32 (IEEE) of a block of zeros.
const zeroBlockIEEE = 0xc71c0011

// BlockDigest is what copies are compared by. The stored checksum alone would not do: all blocks that end with their own
// crc32c, as the pages of some file systems and databases do, have the same one.
func BlockDigest(block []byte, sum uint32) uint64 {
	return uint64(sum)<<32 | uint64(crc32.ChecksumIEEE(block[:BlockBytes])^zeroBlockIEEE)
}

// MapBlocks describes a range of blocks. Damage is no error.
func (r *Reader) MapBlocks(e *env.Env, ob *Object, q BlockQuery) (m BlockMap, err error) {
	rest := extent.Extent{Start: q.Extent.Start, End: min(q.Extent.End, blockEnd(q.Size))}
	if rest.Empty() {
		return BlockMap{}, nil
	}
	lock := r.locks.lock(ob, rangeLock{ext: rest})
	defer r.locks.unlock(ob, lock)
	if m.Kinds, err = hostKinds(ob.file, rest, q.Size); err != nil {
		return BlockMap{}, err
	}
	from := diskReader{Object: ob.file}
	if q.Uncached {
		from = openUncached(ob.file)
		defer from.close()
	}
	var buf *[segmentBytes]byte
	if q.Digests {
		buf = r.buffers.get()
		defer r.buffers.put(buf)
	}
	read := &scratchOf(e).reading
	for !rest.Empty() {
		index := rest.Start / segmentBytes
		part := rest.Intersect(segmentExtent(index))
		if q.Digests {
			err := r.sums.verify(e, ob, verification{from: from, buf: buf[:part.Len()], off: part.Start})
			if err != nil && !IsDamage(err) {
				return BlockMap{}, err
			}
		}
		s, err := r.sums.segment(e, ob, index)
		if err != nil {
			return BlockMap{}, err
		}
		for off := part.Start; off < part.End; off += BlockBytes {
			i := blockAt(off)
			if q.Digests {
				m.Digests = append(m.Digests, BlockDigest(buf[off-part.Start:], read[i].sum))
			}
			kind := &m.Kinds[(off-q.Extent.Start)/BlockBytes]
			switch {
			case q.Digests && !read.good(s, i):
				*kind = BlockDamaged
			case !s.blocks[i].accepts(0): // If the host has a hole here, a read finds the loss.
				*kind = BlockData
			}
		}
		rest.Start = part.End
	}
	return m, nil
}

// seekDenseMax is the largest dense file in which holes are searched. SEEK_HOLE would walk all the rest of it.
const seekDenseMax = 4 << 20

// hostKinds tells holes from data in ext, whole blocks of an object of size bytes. If the file is short or unreadable all
// count as data.
func hostKinds(file store.Object, ext extent.Extent, size uint64) ([]byte, error) {
	kinds := bytes.Repeat([]byte{BlockData}, int(ext.Len()/BlockBytes))
	fileSize, hostBlocks, err := file.Stat()
	dense := uint64(hostBlocks) >= denseBlocks(size)
	if err != nil || uint64(fileSize) < size || (dense && size > seekDenseMax) {
		return kinds, err
	}
	for at := ext.Start; at < ext.End; {
		data, err := file.SeekData(int64(at))
		if errors.Is(err, store.ErrNotFound) {
			data = int64(ext.End)
		} else if err != nil {
			break
		}
		holeEnd := min(blockStart(uint64(data)), ext.End)
		clear(kinds[(at-ext.Start)/BlockBytes : (holeEnd-ext.Start)/BlockBytes]) // BlockHole is 0.
		if holeEnd == ext.End {
			break
		}
		hole, err := file.SeekHole(data)
		if err != nil {
			break
		}
		at = max(blockEnd(uint64(hole)), holeEnd+BlockBytes)
	}
	return kinds, nil
}

// firstLoss is the offset of the first segment from off on that a file of size bytes lacks, or extent.EOF.
func firstLoss(file store.Object, size, off uint64) (uint64, error) {
	fileSize, _, err := file.Stat()
	if at := max(off, uint64(fileSize)); at < size {
		return segmentStart(at), err
	}
	return extent.EOF, err
}

// NextData is the offset of the first segment from off on that may be more than a hole, or extent.EOF.
func (r *Reader) NextData(e *env.Env, ob *Object, off uint64) (uint64, error) {
	rest := extent.Extent{Start: off, End: ob.Size()}
	if rest.Empty() {
		return extent.EOF, nil
	}
	next, err := firstLoss(ob.file, rest.End, off)
	if err != nil {
		return 0, err
	}
	if err := r.digests.checkIfChecksumsLost(ob); err != nil {
		return 0, err
	}
	if gap := ob.lostExtent().Intersect(rest); !gap.Empty() {
		next = min(next, segmentStart(gap.Start))
	}
	index, ok, err := r.sums.nextSegment(e, ob, rest, true)
	if ok {
		next = min(next, index*segmentBytes)
	}
	return next, err
}

// damageScanMax bounds the segments that one NextDamage reads: those of 16 GiB.
const damageScanMax = 16384

// NextDamage is the offset of a segment from off on before which no block is known to be damaged, or extent.EOF. reported
// is the first offset from off on at which the caller has been told of damage, or extent.EOF: a block without a checksum
// that cannot be read leaves no other trace.
func (r *Reader) NextDamage(e *env.Env, ob *Object, off, reported uint64) (uint64, error) {
	next, err := firstLoss(ob.file, ob.Size(), off)
	if err != nil {
		return 0, err
	}
	if reported != extent.EOF {
		next = min(next, segmentStart(reported))
	}
	list, err := r.sums.recordedOrLostSegments(e, ob, extent.Extent{Start: off, End: min(next, ob.Size())}, damageScanMax)
	for i, index := range list {
		s, err := r.sums.segment(e, ob, index)
		if err != nil || i == damageScanMax-1 || slices.ContainsFunc(s.blocks[:], entry.damaged) {
			return index * segmentBytes, err
		}
	}
	return next, err
}

// IsUnlinked reports whether an acquired object's file was removed while it was open. Its bytes will go when it is closed.
func (ob *Object) IsUnlinked() bool {
	file := openUncached(ob.file)
	defer file.close()
	return file.unlinked
}
