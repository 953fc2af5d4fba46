package ofd

import (
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/store"
)

// This file counts the space that an object takes, in the blocks of stat(2).

const (
	// SectorBytes is the unit in which space is counted.
	SectorBytes = 512
	// unitBytes is what an object's size is rounded up to: the usual block of the host's file system.
	unitBytes = 4096
	// hostUnknown stands in a record for the host's blocks of a file that was being changed when they were read.
	hostUnknown = ^uint64(0)
	// tableShare bounds a host's tables of extents: one block for so many of data. One of ext4 holds 340 extents.
	tableShare = 256
)

func roundDown(off int64) int64 { return off &^ (unitBytes - 1) }
func roundUp(off int64) int64   { return roundDown(off + unitBytes - 1) }

// blocksOf is how many of the host's blocks an object counts: no more than its size needs, so that a dense file's blocks
// do not depend on what the host adds for itself (tables of extents, space taken ahead). ahead says that a client has
// asked for space behind the end, which counts.
func blocksOf(hostBlocks, size int64, ahead bool) uint64 {
	if ahead {
		return uint64(hostBlocks)
	}
	return min(uint64(hostBlocks), uint64(roundUp(size))/SectorBytes)
}

// denseBlocks is what an object without holes counts.
func denseBlocks(size uint64) uint64 { return blockEnd(size) / SectorBytes }

// blocksFor is blocksOf for an object of size bytes whose file has fileSize. One that has lost bytes keeps its blocks, or
// counts as dense if they are not known: tar --sparse archives zeros for what it cannot read of a file that has fewer
// blocks than bytes.
func (ob *Object) blocksFor(hostBlocks, fileSize int64, size uint64) uint64 {
	n := blocksOf(hostBlocks, int64(size), ob.rec.ahead)
	switch {
	case ob.rec.lost.Empty() && uint64(fileSize) >= size:
		return n
	case ob.recorded:
		return max(n, min(ob.blocks, denseBlocks(size)))
	}
	return denseBlocks(size)
}

// measureLocked puts the object's blocks into its record, and the host's own count, by which recovery sees whether the
// file has changed since.
// Precondition: ob is loaded and its changes are flushed, except those that make another record.
func (ob *Object) measureLocked() error {
	_, hostBlocks, err := ob.file.Stat()
	if err != nil && !IsDiskFault(err) {
		return fmt.Errorf("ost: stat of object %v: %w", ob.id, err)
	}
	ob.rec.blocks = ob.blocks
	ob.rec.host = uint64(hostBlocks)
	if err != nil || ob.changing.Load() != 0 { // After the stat, which a running change may have affected.
		ob.rec.host = hostUnknown
	}
	return nil
}

// describes reports whether a file of this size and with these blocks of the host is as it was when r was made. The host's
// count alone does not tell: it may grow by tables of extents at any time after. Then the file's data still fits into the
// earlier count.
func (r *record) describes(file store.Object, size, hostBlocks uint64) (bool, error) {
	tablesMax := unitBytes/SectorBytes + r.host/tableShare
	if size != r.size || hostBlocks < r.host || hostBlocks-r.host > tablesMax {
		return false, nil
	}
	if hostBlocks == r.host {
		return true, nil
	}
	data, err := dataBytes(file, int64(size))
	return uint64(data) <= r.host*SectorBytes, err
}

// dataBytes is how many bytes of a file lie in no hole.
func dataBytes(file store.Object, size int64) (n int64, err error) {
	for end := int64(0); end < size; {
		start, err := file.SeekData(end)
		if errors.Is(err, store.ErrNotFound) {
			break
		}
		if err != nil {
			return 0, err
		}
		if end, err = file.SeekHole(start); err != nil {
			return 0, err
		}
		n += end - start
	}
	return n, nil
}

// SpaceFor is the most space that writing ext can take, in bytes.
func SpaceFor(ext extent.Extent) int64 { return roundUp(int64(ext.End)) - roundDown(int64(ext.Start)) }

// Unallocated is how much of SpaceFor(ext) an acquired object does not have yet.
func (ob *Object) Unallocated(ext extent.Extent) (int64, error) {
	from := roundDown(int64(ext.Start))
	to := roundUp(int64(ext.End))
	ob.mu.Lock()
	dense := ob.blocks*SectorBytes >= uint64(max(to, roundUp(ob.size.Load())))
	ob.mu.Unlock()
	if dense {
		return 0, nil
	}
	holes := int64(0)
	for at := from; at < to; {
		data, err := ob.file.SeekData(at)
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return 0, err
		}
		if err != nil || data >= to {
			return holes + to - at, nil
		}
		holes += max(0, roundDown(data)-at)
		hole, err := ob.file.SeekHole(data)
		if err != nil {
			return 0, err
		}
		at = roundUp(hole)
	}
	return holes, nil
}
