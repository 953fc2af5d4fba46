package crc32c

import "hash/crc32"

// Table is the table of Castagnoli's polynomial, for hash/crc32.
func Table() *crc32.Table { return castagnoli }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum is the crc32c of b.
func Sum(b []byte) uint32 { return Update(0, b) }

// Update is the crc32c of what sum was made of and b behind it.
func Update(sum uint32, b []byte) uint32 {
	sum, b = sumFront(sum, b)
	return crc32.Update(sum, castagnoli, b)
}

// BlockBytes is the size of the blocks whose sums can be joined without their data.
const BlockBytes = 64 << 10

// pastBlock is x to the power of the bits of a BlockBytes, modulo the polynomial, lowest power in the highest bit.
const pastBlock = 0xfe7740e6

// JoinBlock is the crc32c of what a is the sum of, followed by a block of BlockBytes bytes that b is the sum of.
func JoinBlock(a, b uint32) uint32 { return multiply(pastBlock, a) ^ b }

// multiply gives the product of two polynomials modulo Castagnoli's, lowest power in the highest bit.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}

// PageBytes is the size of the blocks that have a checksum on an OST's disk.
const PageBytes = 4 << 10

// ZeroPage is the crc32c of PageBytes zeros.
const ZeroPage = 0x98f94189

// pastPage multiplies each byte of a sum by x to the power of the bits of a PageBytes.
var pastPage = [4][256]uint32{timesPage(0), timesPage(8), timesPage(16), timesPage(24)}

// timesPage is that product for each value of the byte at a bit of a sum.
func timesPage(bit int) (t [256]uint32) {
	power := uint32(1) << 30 // x
	for n := 1; n < 8*PageBytes; n *= 2 {
		power = multiply(power, power)
	}
	for v := range t {
		t[v] = multiply(power, uint32(v)<<bit)
	}
	return t
}

// JoinPage is JoinBlock for a block of PageBytes bytes.
func JoinPage(a, b uint32) uint32 {
	return pastPage[0][byte(a)] ^ pastPage[1][byte(a>>8)] ^ pastPage[2][byte(a>>16)] ^ pastPage[3][a>>24] ^ b
}
