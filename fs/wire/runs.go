package wire

import (
	"encoding/binary"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// A scattered write brings several runs of bytes, one behind the other in its bulk. WriteRequest.runs says where each belongs, in
// ascending order and little-endian:
//
//	0  8  offset in the object
//	8  4  length, not 0
const (
	runBytes = 12
	// RunsMax bounds the runs of one write, each of which costs the OST a system call.
	RunsMax = 1024
	// Scattered is the offset of such a write. An OST that does not know runs refuses it, and writes nothing to a wrong place.
	Scattered = ^uint64(0)
)

// FeatureScatteredReads says that the OST serves ReadRequest.runs, in the same form. The reply's bulk ends where the object does.
const FeatureScatteredReads Features = 1 << 30

// ScatteredReadMax bounds the bytes of a scattered read.
const ScatteredReadMax = 1 << 20

// AppendRun adds a run to those of a scattered read or write.
func AppendRun(runs []byte, e extent.Extent) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(runs, e.Start), uint32(e.Len()))
}

// ParseRuns appends to list where the size bytes of a read or write belong, given its offset and runs: one extent at least. The error is of kind
// Protocol, or FileTooBig for bytes behind the largest offset.
func ParseRuns(list []extent.Extent, offset uint64, runs []byte, size int) ([]extent.Extent, error) {
	if len(runs) == 0 {
		if offset+uint64(size) < offset {
			return list, status.FileTooBig
		}
		return append(list, extent.Extent{Start: offset, End: offset + uint64(size)}), nil
	}
	if offset != Scattered || len(runs)%runBytes != 0 || len(runs) > RunsMax*runBytes {
		return list, status.Errorf(status.Protocol, "a request at %d with %d bytes of runs", offset, len(runs))
	}
	var end, sum uint64
	for ; len(runs) > 0; runs = runs[runBytes:] {
		start, n := binary.LittleEndian.Uint64(runs), uint64(binary.LittleEndian.Uint32(runs[8:]))
		if start < end || start+n <= start {
			return list, status.Errorf(status.Protocol, "a run of %d bytes at %d after one that ends at %d", n, start, end)
		}
		end, sum = start+n, sum+n
		list = append(list, extent.Extent{Start: start, End: end})
	}
	if sum != uint64(size) {
		return list, status.Errorf(status.Protocol, "runs of %d bytes for a bulk of %d", sum, size)
	}
	return list, nil
}
