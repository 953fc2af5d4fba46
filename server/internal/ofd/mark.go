package ofd

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/extent"
)

// regionsMax is how many regions a mark lists. The last one is the whole object.
const regionsMax = 5

// mark is a write-intent mark, a value of TableMarks. It names the blocks that are write-pending after a crash, beside
// those behind the size in the record. Big-endian:
//
//	 0   1  version; version 1 ends here, and names no blocks
//	 1   1  1 if there is a floor
//	 2   8  floor
//	10  16  start and end of unflushed
//	26  16  start and end of each region
type mark struct {
	// floor is the least size that the file can have after a crash. The blocks from there on are write-pending.
	floor    uint64
	hasFloor bool
	// unflushed spans the first writes whose checksums were stored before their bytes were flushed.
	unflushed extent.Extent
	// regions may be overwritten without waiting.
	regions [regionsMax]extent.Extent
	count   int
}

const (
	markVersion   = 2
	markRegionsAt = 26
	extentBytes   = 16
	markBytesMax  = markRegionsAt + extentBytes*regionsMax
)

func appendExtent(b []byte, ext extent.Extent) []byte {
	b = binary.BigEndian.AppendUint64(b, ext.Start)
	return binary.BigEndian.AppendUint64(b, ext.End)
}

func extentAt(b []byte, at int) extent.Extent {
	return extent.Extent{Start: uint64At(b, at), End: uint64At(b, at+8)}
}

func (m *mark) append(b []byte) []byte {
	if *m == (mark{}) {
		return append(b, tableVersion)
	}
	b = append(b, markVersion, 0)
	if m.hasFloor {
		b[len(b)-1] = 1
	}
	b = binary.BigEndian.AppendUint64(b, m.floor)
	b = appendExtent(b, m.unflushed)
	for _, region := range m.regions[:m.count] {
		b = appendExtent(b, region)
	}
	return b
}

func (m *mark) parse(b []byte) error {
	*m = mark{}
	if len(b) == 1 && b[0] == tableVersion {
		return nil
	}
	validLength := len(b) >= markRegionsAt && len(b) <= markBytesMax && (len(b)-markRegionsAt)%extentBytes == 0
	if !validLength || b[0] != markVersion || b[1] > 1 {
		return fmt.Errorf("a mark of %d bytes, or of a version that is not known", len(b))
	}
	m.hasFloor = b[1] == 1
	m.floor = uint64At(b, 2)
	m.unflushed = extentAt(b, 10)
	for at := markRegionsAt; at < len(b); at += extentBytes {
		m.regions[m.count] = extentAt(b, at)
		m.count++
	}
	return nil
}

func (m *mark) setFloor(floor uint64) {
	m.hasFloor = true
	m.floor = floor
}

// allows reports whether one region holds all of ext.
func (m *mark) allows(ext extent.Extent) bool {
	return slices.ContainsFunc(m.regions[:m.count], func(r extent.Extent) bool { return r.Contains(ext) })
}

// addRegion adds a region that holds ext. The first has 16 MiB and each further one eight times as much, so that a writer
// seldom waits.
// Precondition: the mark does not allow ext.
func (m *mark) addRegion(ext extent.Extent) {
	region := extent.Extent{End: extent.EOF}
	if m.count < regionsMax-1 {
		grain := uint64(16<<20) << (3 * m.count)
		region = extent.Extent{Start: ext.Start &^ (grain - 1), End: (ext.End + grain - 1) &^ (grain - 1)}
	}
	m.regions[m.count] = region
	m.count++
}

// leastSize is the size that the file has at least, if its record says size.
func (m *mark) leastSize(size uint64) uint64 {
	if m.hasFloor {
		return min(size, m.floor)
	}
	return size
}

// writePending lists the write-pending blocks of an object whose record says size, in order and without overlaps.
func (m *mark) writePending(size uint64) (list []extent.Extent) {
	tail := extent.Extent{Start: blockEnd(size), End: extent.EOF}
	if m.hasFloor {
		tail.Start = m.leastSize(size)
	}
	all := append([]extent.Extent{tail, m.unflushed}, m.regions[:m.count]...)
	slices.SortFunc(all, func(a, b extent.Extent) int { return cmp.Compare(a.Start, b.Start) })
	for _, ext := range all {
		if ext.Empty() || ext.Start >= MaxObjectBytes {
			continue
		}
		ext = WholeBlocks(ext)
		if last := len(list) - 1; last >= 0 && ext.Start <= list[last].End {
			list[last].End = max(list[last].End, ext.End)
		} else {
			list = append(list, ext)
		}
	}
	return list
}

// hull is the least extent that holds a and b.
func hull(a, b extent.Extent) extent.Extent {
	switch {
	case a.Empty():
		return b
	case b.Empty():
		return a
	}
	return extent.Extent{Start: min(a.Start, b.Start), End: max(a.End, b.End)}
}
