package near

import (
	"encoding/binary"
	"hash/crc32"
)

const (
	// PieceBytes is the aligned part of an object whose checksums a guest fetches at once.
	PieceBytes = 8 << 20
	// BlockBytes is what one checksum covers, and zerosSum that of a block of zeros.
	BlockBytes = 4096
	zerosSum   = 0x98f94189
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Check says how a guest treats one block.
type Check byte

// The checks.
const (
	// CheckSum accepts the block if it has the sum. Bytes behind the file's end count as zeros.
	CheckSum Check = iota
	// CheckNone accepts the block if the file has all of it: the OST has no sum either.
	CheckNone
	// CheckAsk accepts nothing: the block is read from the OST.
	CheckAsk
)

// Sums tells how to verify the blocks of one piece. Blocks behind the last entry are zeros. An entry:
//
//	0  1  Check
//	1  4  crc32c of the block, little-endian
type Sums []byte

const (
	entryBytes = 5
	sumsMax    = PieceBytes / BlockBytes * entryBytes
)

// Append adds the next block.
func (s Sums) Append(c Check, sum uint32) Sums {
	return binary.LittleEndian.AppendUint32(append(s, byte(c)), sum)
}

// Verify reports whether the blocks in b may be used. They begin off bytes into the piece. The file had the first n bytes, and the rest of
// b is zeros.
// Precondition: off and len(b) are multiples of BlockBytes.
func (s Sums) Verify(b []byte, off, n int) bool {
	for at := 0; at < len(b); at += BlockBytes {
		check, sum := CheckSum, uint32(zerosSum)
		if i := (off + at) / BlockBytes * entryBytes; i+entryBytes <= len(s) {
			check = Check(s[i])
			sum = binary.LittleEndian.Uint32(s[i+1:])
		}
		switch {
		case check == CheckSum && at >= n && sum == zerosSum:
		case check == CheckSum && crc32.Checksum(b[at:at+BlockBytes], castagnoli) == sum:
		case check == CheckNone && at+BlockBytes <= n:
		default:
			return false
		}
	}
	return true
}
