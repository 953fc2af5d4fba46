package ost

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/extent"
)

// regionsMax is how many regions a mark lists. The last one is the whole object.
const regionsMax = 5

// mark is the value of an object in the table hot. It names the blocks whose sums a crash makes doubtful, beside those behind the size in the
// record. Big-endian:
//
//	 0   1  version; version 1 ends here, and names no blocks
//	 1   1  1 if there is a floor
//	 2   8  floor
//	10  16  start and end of unflushed
//	26  16  start and end of each region
type mark struct {
	// floor is the least size that the file can have after a crash. The blocks from there on are doubtful.
	floor    uint64
	hasFloor bool
	// unflushed spans the first writes whose sums were stored before their bytes were flushed.
	unflushed extent.Extent
	// regions may be overwritten without waiting.
	regions [regionsMax]extent.Extent
	count   int
}

const (
	markVersion   = 2
	markRegionsAt = 26
	markBytesMax  = markRegionsAt + 16*regionsMax
)

func (m *mark) append(b []byte) []byte {
	if *m == (mark{}) {
		return append(b, tableVersion)
	}
	be := binary.BigEndian
	b = append(b, markVersion, 0)
	if m.hasFloor {
		b[len(b)-1] = 1
	}
	b = be.AppendUint64(be.AppendUint64(be.AppendUint64(b, m.floor), m.unflushed.Start), m.unflushed.End)
	for _, r := range m.regions[:m.count] {
		b = be.AppendUint64(be.AppendUint64(b, r.Start), r.End)
	}
	return b
}

func (m *mark) parse(b []byte) error {
	*m = mark{}
	if len(b) == 1 && b[0] == tableVersion {
		return nil
	}
	if len(b) < markRegionsAt || len(b) > markBytesMax || (len(b)-markRegionsAt)%16 != 0 || b[0] != markVersion || b[1] > 1 {
		return fmt.Errorf("a mark of %d bytes, or of a version that is not known", len(b))
	}
	m.hasFloor, m.floor, m.unflushed = b[1] == 1, number(b, 2), extent.Extent{Start: number(b, 10), End: number(b, 18)}
	for at := markRegionsAt; at < len(b); at += 16 {
		m.regions[m.count] = extent.Extent{Start: number(b, at), End: number(b, at+8)}
		m.count++
	}
	return nil
}

// allows reports whether one region holds all of ext.
func (m *mark) allows(ext extent.Extent) bool {
	return slices.ContainsFunc(m.regions[:m.count], func(r extent.Extent) bool { return r.Contains(ext) })
}

// add enters a region that holds ext. The first has 16 MiB and each further one eight times as much, so that a writer waits seldom.
// Precondition: the mark does not allow ext.
func (m *mark) add(ext extent.Extent) {
	region := extent.Extent{End: extent.EOF}
	if m.count < regionsMax-1 {
		grain := uint64(16<<20) << (3 * m.count)
		region = extent.Extent{Start: ext.Start &^ (grain - 1), End: (ext.End + grain - 1) &^ (grain - 1)}
	}
	m.regions[m.count] = region
	m.count++
}

// least is the size that the file has at least, if its record says size.
func (m *mark) least(size uint64) uint64 {
	if m.hasFloor {
		return min(size, m.floor)
	}
	return size
}

// doubtful lists the doubtful blocks of an object whose record says size, in order and without overlaps.
func (m *mark) doubtful(size uint64) (list []extent.Extent) {
	tail := extent.Extent{Start: blockEnd(size), End: extent.EOF}
	if m.hasFloor {
		tail.Start = m.least(size)
	}
	all := append([]extent.Extent{tail, m.unflushed}, m.regions[:m.count]...)
	slices.SortFunc(all, func(a, b extent.Extent) int { return cmp.Compare(a.Start, b.Start) })
	for _, ext := range all {
		if ext.Empty() || ext.Start >= MaxObjectBytes {
			continue
		}
		ext = wholeBlocks(ext)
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
