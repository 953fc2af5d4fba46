package wire

import (
	"hash/crc32"

	"github.com/strakefs/strake/internal/base/crc32c"
)

// Castagnoli is the polynomial of every checksum on the wire.
func Castagnoli() *crc32.Table { return crc32c.Table() }

// Sum is the crc32c of bulk data.
func Sum(b []byte) uint32 { return crc32c.Sum(b) }

// SumMore is the crc32c of what sum was made of and b behind it.
func SumMore(sum uint32, b []byte) uint32 { return crc32c.Update(sum, b) }

// SumBlock is the size of the blocks whose sums can be joined without their data.
const SumBlock = crc32c.BlockBytes

// JoinBlock is the crc32c of what a is the sum of, followed by a block of SumBlock bytes that b is the sum of.
func JoinBlock(a, b uint32) uint32 { return crc32c.JoinBlock(a, b) }

// SumPage is the size of the blocks that have a checksum on an OST's disk.
const SumPage = crc32c.PageBytes

// ZeroPageSum is the crc32c of SumPage zeros.
const ZeroPageSum = crc32c.ZeroPage

// JoinPage is JoinBlock for a block of SumPage bytes.
func JoinPage(a, b uint32) uint32 { return crc32c.JoinPage(a, b) }
