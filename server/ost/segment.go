package ost

import (
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
)

const (
	// blockBytes is what one checksum covers.
	blockBytes = wire.SumPage
	// segmentBlocks is how many blocks share a record of the table sums.
	segmentBlocks = 256
	segmentBytes  = segmentBlocks * blockBytes
)

func blockStart(off uint64) uint64 { return off &^ (blockBytes - 1) }
func blockEnd(off uint64) uint64   { return blockStart(min(off, MaxObjectBytes) + blockBytes - 1) }

// wholeBlocks widens ext to the blocks that it touches.
func wholeBlocks(ext extent.Extent) extent.Extent {
	return extent.Extent{Start: blockStart(ext.Start), End: blockEnd(ext.End)}
}

// blockAt is the place in its segment of the block that holds a byte.
func blockAt(off uint64) int { return int(off % segmentBytes / blockBytes) }

// segmentExtent is the bytes of a segment.
func segmentExtent(index uint64) extent.Extent {
	return extent.Extent{Start: index * segmentBytes, End: (index + 1) * segmentBytes}
}

// sumOf is the checksum of a block, which is padded with zeros behind the object's end. That of zeros is 0.
func sumOf(block []byte) uint32 { return wire.Sum(block[:blockBytes]) ^ wire.ZeroPageSum }

// blockState says what a block's sum means.
type blockState uint8

const (
	// summed: the block is right if it has the sum.
	summed blockState = iota
	// unsummed: there is no sum. The block is read unverified until a scrub or a write gives it one.
	unsummed
	// bad: as summed, but it was found wrong, so a crash never makes it doubtful.
	bad
	// lost: no bytes are right. The sum is a lostEntry's.
	lost
)

// entry is what is known of one block. The zero entry is a block of zeros.
type entry struct {
	sum   uint32
	state blockState
}

func (n entry) damaged() bool { return n.state >= bad }

// accepts reports whether a block with this sum may be given to a reader.
func (n entry) accepts(sum uint32) bool {
	return n.state == unsummed || n.state != lost && n.sum == sum
}

// lostEntry is a lost block whose first bytes have been written anew, so that writes in order heal it however small they are. The sum holds
// their number in its upper 12 bits, and 20 bits of their crc32c.
// Precondition: len(rewritten) < blockBytes.
func lostEntry(rewritten []byte) entry {
	return entry{sum: uint32(len(rewritten))<<20 | wire.Sum(rewritten)&(1<<20-1), state: lost}
}

// rewritten is how many of the first bytes of a damaged block are right.
func (n entry) rewritten(block []byte) int {
	if k := int(n.sum >> 20); n == lostEntry(block[:k]) {
		return k
	}
	return 0
}

// segment is the entries of one MiB of an object. Its record is keyed by group (4), id (8) and the segment's number (4), all big-endian:
//
//	0   1  version
//	1   1  1 if states follow; else every block is summed
//	2  64  states, if they follow: two bits for each block, the first block in the lowest bits
//	…   4  the sum of each block, up to the last one that is not 0
type segment struct {
	blocks [segmentBlocks]entry
	// unreadable says that its record is damaged or lost; changed that the table lacks something of it.
	unreadable, changed bool
	// unrecorded says that it has unsummed blocks for want of a record.
	unrecorded bool
}

const (
	stateBytes      = segmentBlocks / 4
	segmentKeyBytes = fid.ObjectKeySize + 4
)

func segmentKey(e *env.Env, id fid.ObjectID, index uint64) []byte {
	return binary.BigEndian.AppendUint32(id.AppendKey(e.Alloc(segmentKeyBytes)[:0]), uint32(index))
}

// entries are those of the blocks of the segment that ext touches.
// Precondition: ext is not empty and lies in the segment.
func (s *segment) entries(ext extent.Extent) []entry {
	return s.blocks[blockAt(ext.Start) : blockAt(ext.End-1)+1]
}

// encode returns the record in e's memory, and whether all blocks are zeros.
func (s *segment) encode(e *env.Env) (b []byte, zeros bool) {
	count, states := 0, 0
	for i, n := range &s.blocks {
		if n.sum != 0 {
			count = i + 1
		}
		if n.state != summed {
			states = stateBytes
		}
	}
	b = e.Alloc(2 + states + 4*count)
	b[0], b[1] = tableVersion, byte(states/stateBytes)
	if states > 0 {
		clear(b[2 : 2+states])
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
	for i, sums := 0, b[2+states:]; len(sums) >= 4; i, sums = i+1, sums[4:] {
		s.blocks[i].sum = binary.BigEndian.Uint32(sums)
	}
	for i := range 4 * states {
		s.blocks[i].state = blockState(b[2+i/4] >> (i % 4 * 2) & 3)
	}
	return nil
}
