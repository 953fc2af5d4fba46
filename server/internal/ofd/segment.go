package ofd

import (
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/crc32c"
)

const (
	// BlockBytes is what one checksum covers.
	BlockBytes = crc32c.PageBytes
	// segmentBlocks is how many blocks share a record of TableSums.
	segmentBlocks = 256
	segmentBytes  = segmentBlocks * BlockBytes
)

func blockStart(off uint64) uint64   { return off &^ (BlockBytes - 1) }
func blockEnd(off uint64) uint64     { return blockStart(min(off, MaxObjectBytes) + BlockBytes - 1) }
func segmentStart(off uint64) uint64 { return off &^ (segmentBytes - 1) }

// WholeBlocks widens ext to the blocks that it touches.
func WholeBlocks(ext extent.Extent) extent.Extent {
	return extent.Extent{Start: blockStart(ext.Start), End: blockEnd(ext.End)}
}

// blockExtent is the bytes of the block that begins at start.
func blockExtent(start uint64) extent.Extent {
	return extent.Extent{Start: start, End: start + BlockBytes}
}

// blockAt is the place in its segment of the block that holds a byte.
func blockAt(off uint64) int { return int(off % segmentBytes / BlockBytes) }

// segmentExtent is the bytes of a segment.
func segmentExtent(index uint64) extent.Extent {
	return extent.Extent{Start: index * segmentBytes, End: (index + 1) * segmentBytes}
}

// checksumOf is the checksum of a block, which is padded with zeros behind the object's end. It is the crc32c, changed so
// that the checksum of zeros is 0.
func checksumOf(block []byte) uint32 { return crc32c.Sum(block[:BlockBytes]) ^ crc32c.ZeroPage }

// blockState says what a block's checksum means.
type blockState uint8

const (
	// hasChecksum: the block is right if it matches.
	hasChecksum blockState = iota
	// noChecksum: the block is read unverified until a scrub or a write gives it one.
	noChecksum
	// bad: as hasChecksum, but it was found wrong, so recovery never gives it a new checksum.
	bad
	// lost: no bytes are right. See lostEntry.
	lost
)

// entry is what is known of one block. The zero entry is a block of zeros.
type entry struct {
	sum   uint32
	state blockState
}

func (n entry) damaged() bool { return n.state >= bad }

// accepts reports whether a block with this checksum may be given to a reader.
func (n entry) accepts(sum uint32) bool {
	return n.state == noChecksum || (n.state != lost && n.sum == sum)
}

// lostEntry is a lost block whose first bytes have been written anew, so that writes in order repair it however small
// they are. Its sum holds their number in the upper 12 bits, and 20 bits of their crc32c.
// Precondition: len(rewritten) < BlockBytes.
func lostEntry(rewritten []byte) entry {
	return entry{sum: uint32(len(rewritten))<<20 | crc32c.Sum(rewritten)&(1<<20-1), state: lost}
}

// rewritten is how many of the first bytes of a damaged block are right.
func (n entry) rewritten(block []byte) int {
	if count := int(n.sum >> 20); n == lostEntry(block[:count]) {
		return count
	}
	return 0
}

// segment is the entries of one MiB of an object, a value of TableSums. Its key is group (4 bytes), id (8) and the
// segment's index (4). Both are big-endian:
//
//	0   1  version
//	1   1  1 if states follow; otherwise every block has a checksum
//	2  64  states, if they follow: two bits for each block, the first block in the lowest bits
//	…   4  the checksum of each block, up to the last one that is not 0
type segment struct {
	blocks [segmentBlocks]entry
	// unreadable says that its record is damaged or lost.
	unreadable bool
	// changed says that the table lacks something of it.
	changed bool
	// unrecorded says that it has blocks without a checksum for want of a record.
	unrecorded bool
}

const (
	stateBytes      = segmentBlocks / 4
	segmentKeyBytes = fid.ObjectKeySize + 4
)

func segmentKey(e *env.Env, id fid.ObjectID, index uint64) []byte {
	return binary.BigEndian.AppendUint32(id.AppendKey(e.Alloc(segmentKeyBytes)[:0]), uint32(index))
}

// segmentIndex reads the index from a segment's key.
func segmentIndex(key []byte) (index uint64, ok bool) {
	if len(key) != segmentKeyBytes {
		return 0, false
	}
	return uint64(binary.BigEndian.Uint32(key[fid.ObjectKeySize:])), true
}

// entries are those of the blocks of the segment that ext touches.
// Precondition: ext is not empty and lies in the segment.
func (s *segment) entries(ext extent.Extent) []entry {
	return s.blocks[blockAt(ext.Start) : blockAt(ext.End-1)+1]
}

// encode returns the record in e's memory, and whether all blocks are zeros.
func (s *segment) encode(e *env.Env) (b []byte, zeros bool) {
	count := 0  // of checksums
	states := 0 // bytes
	for i, n := range &s.blocks {
		if n.sum != 0 {
			count = i + 1
		}
		if n.state != hasChecksum {
			states = stateBytes
		}
	}
	b = e.Alloc(2 + states + 4*count)
	clear(b[:2+states])
	b[0] = tableVersion
	if states > 0 {
		b[1] = 1
		for i, n := range &s.blocks {
			b[2+i/4] |= byte(n.state) << (i % 4 * 2)
		}
	}
	for i, n := range s.blocks[:count] {
		binary.BigEndian.PutUint32(b[2+states+4*i:], n.sum)
	}
	return b, count+states == 0
}

func (s *segment) parse(b []byte) error {
	if len(b) < 2 || b[0] != tableVersion || b[1] > 1 {
		return fmt.Errorf("a checksum record of %d bytes, or of a version that is not known", len(b))
	}
	states := int(b[1]) * stateBytes
	if n := len(b) - 2 - states; n < 0 || n%4 != 0 || n > 4*segmentBlocks {
		return fmt.Errorf("a checksum record of %d bytes", len(b))
	}
	*s = segment{}
	sums := b[2+states:]
	for i := range len(sums) / 4 {
		s.blocks[i].sum = binary.BigEndian.Uint32(sums[4*i:])
	}
	for i := range 4 * states {
		s.blocks[i].state = blockState(b[2+i/4] >> (i % 4 * 2) & 3)
	}
	return nil
}

// SegmentSummary is a record of TableSums as a checker sees it.
type SegmentSummary struct {
	ID     fid.ObjectID
	Offset uint64
	// Unsummed counts the blocks without a checksum, and Damaged those that are bad or lost.
	Unsummed, Damaged int
}

// DecodeSegment reads a record of TableSums.
func DecodeSegment(k, v []byte) (SegmentSummary, error) {
	index, ok := segmentIndex(k)
	if !ok {
		return SegmentSummary{}, fmt.Errorf("a checksum record with a key of %d bytes", len(k))
	}
	summary := SegmentSummary{ID: objectAtKey(k), Offset: index * segmentBytes}
	var s segment
	err := s.parse(v)
	for _, n := range s.blocks {
		if n.damaged() {
			summary.Damaged++
		} else if n.state == noChecksum {
			summary.Unsummed++
		}
	}
	return summary, err
}
