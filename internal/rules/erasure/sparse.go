package erasure

import (
	"bytes"

	"github.com/strakefs/strake/fs/extent"
)

// holeBytes is the least run of zeros that PackData leaves out.
const holeBytes = 64 << 10

// PackData moves the parts of b that are not zeros to its front, so that a computed shard keeps the holes of its sources. b begins at an
// offset. It returns those parts, and where they belong.
func PackData(b []byte, offset uint64) (packed []byte, runs []extent.Extent) {
	for at := 0; at < len(b); at += holeBytes {
		part := b[at:min(at+holeBytes, len(b))]
		if part[0] == 0 && bytes.Equal(part[1:], part[:len(part)-1]) { // Each byte equals the one before it.
			continue
		}
		if len(packed) < at {
			copy(b[len(packed):], part)
		}
		packed = b[:len(packed)+len(part)]
		start := offset + uint64(at)
		if n := len(runs); n == 0 || runs[n-1].End != start {
			runs = append(runs, extent.Extent{Start: start})
		}
		runs[len(runs)-1].End = start + uint64(len(part))
	}
	return packed, runs
}
