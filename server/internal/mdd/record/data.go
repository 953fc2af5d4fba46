package record

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// DataBlock is the unit in which bytes on the MDT take space.
const DataBlock = 4096

// The bytes of a file's component on the MDT are kept in pieces. Piece 0, the first inlineBytes, is in the inode's record; each other one has
// PieceBytes and is a record of the table data: key FID (16) and number (2, big-endian), value the bytes. What a piece lacks at its end is
// zeros, and so is a piece that is not there.
//
// A leaf of bbolt has two records at least, and takes whole pages: two values of 4096 bytes would take three pages, two of PieceBytes take two.
// With piece 0 beside it one record holds a file of 4 KiB, and two hold one of 8 KiB. TestDataFillsPages measures it.
const (
	PieceBytes   = 4048
	inlineBytes  = 2 * (DataBlock - PieceBytes)
	PiecesMax    = 1 + (layout.MaxOnMDT-inlineBytes+PieceBytes-1)/PieceBytes
	PieceKeySize = fid.KeySize + 2
)

// PieceAt is the number of the piece that has the byte at an offset.
func PieceAt(offset int) int { return (offset + PieceBytes - inlineBytes) / PieceBytes }

// PieceStart is the offset of a piece's first byte.
func PieceStart(piece int) int { return max(0, piece*PieceBytes-PieceBytes+inlineBytes) }

// ParsePieceKey reads the key of a record of the table data.
func ParsePieceKey(k []byte) (f fid.FID, piece int, err error) {
	if len(k) == PieceKeySize {
		piece = int(binary.BigEndian.Uint16(k[fid.KeySize:]))
	}
	if piece == 0 || piece >= PiecesMax {
		return f, 0, fmt.Errorf("%w: the key %x names no data", ErrFormat, k)
	}
	f, err = ParseInodeKey(k[:fid.KeySize])
	return f, piece, err
}

// Bitmap is a set of the blocks or the pieces of one file: i is bit i%8 of byte i/8.
type Bitmap [(PiecesMax + 7) / 8]byte

// Has reports whether i is in the set.
func (m *Bitmap) Has(i int) bool { return m[i/8]>>(i%8)&1 != 0 }

// Set adds the numbers of [from, to) to the set, or removes them.
func (m *Bitmap) Set(from, to int, on bool) {
	for i := from; i < to; i++ {
		m[i/8] &^= 1 << (i % 8)
		if on {
			m[i/8] |= 1 << (i % 8)
		}
	}
}

func trimZeros(b []byte) []byte { return bytes.TrimRight(b, "\x00") }

// Data is what an inode's record says of its bytes on the MDT. Without the section they were never changed, and all is 0. Big-endian:
//
//	 0  4  size: where the bytes end
//	 4  8  version
//	12  8  mtime, in nanoseconds
//	20  1  length of the bitmap of blocks
//	21  1  length of the bitmap of pieces
//	22  …  bitmap of the blocks of 4 KiB that take space; bitmap of the pieces that have a record; piece 0
//
// Invariant: no piece has bytes behind size.
type Data struct {
	Size           int
	Version        uint64
	Mtime          int64
	Blocks, Pieces Bitmap
	Inline         []byte
}

const (
	dataAtBlocks = 20
	dataAtPieces = 21
	dataFixed    = 22
)

// validData reports whether a section can be read by Inode.Data.
func validData(b []byte) bool {
	if len(b) < dataFixed {
		return len(b) == 0
	}
	blocks, pieces := int(b[dataAtBlocks]), int(b[dataAtPieces])
	inline := len(b) - dataFixed - blocks - pieces
	return binary.BigEndian.Uint32(b) <= layout.MaxOnMDT && max(blocks, pieces) <= len(Bitmap{}) && inline >= 0 && inline <= inlineBytes
}

// Data reads n's section, whose memory the result shares.
func (n *Inode) Data() (d Data) {
	b, be := n.data, binary.BigEndian
	if len(b) == 0 {
		return d
	}
	d.Size = int(be.Uint32(b))
	d.Version = be.Uint64(b[4:])
	d.Mtime = int64(be.Uint64(b[12:]))
	rest := b[dataFixed+copy(d.Blocks[:], n.Present()):]
	d.Inline = rest[copy(d.Pieces[:], rest[:b[dataAtPieces]]):]
	return d
}

// SetData makes d the section of n, in e's memory.
func (n *Inode) SetData(e *env.Env, d *Data) {
	be, blocks, pieces := binary.BigEndian, trimZeros(d.Blocks[:]), trimZeros(d.Pieces[:])
	b := e.Alloc(dataFixed + len(blocks) + len(pieces) + len(d.Inline))[:0]
	b = be.AppendUint64(be.AppendUint64(be.AppendUint32(b, uint32(d.Size)), d.Version), uint64(d.Mtime))
	b = append(b, byte(len(blocks)), byte(len(pieces)))
	n.data = append(append(append(b, blocks...), pieces...), d.Inline...)
}

// Records yields the numbers of the pieces that have a record.
func (d *Data) Records(yield func(int) bool) {
	for piece := 1; piece <= PieceAt(d.Size); piece++ {
		if d.Pieces.Has(piece) && !yield(piece) {
			return
		}
	}
}

// OnMDT is the length of n's component on the MDT, 0 without one.
func (n *Inode) OnMDT() int { return int(layout.OnMDTOf(n.Layout)) }

// AllOnMDT reports whether all of n's bytes are on the MDT. It decodes n's layout into l.
func (n *Inode) AllOnMDT(l *layout.Layout) bool {
	return n.OnMDT() > 0 && l.Decode(n.Layout) == nil && !l.HasObjects()
}

// Present is the bitmap of n's blocks on the MDT as it is stored and sent.
func (n *Inode) Present() []byte {
	if b := n.data; len(b) > 0 {
		return b[dataFixed:][:b[dataAtBlocks]]
	}
	return nil
}

// Space is how many bytes n's blocks on the MDT take.
func (n *Inode) Space() (size int64) {
	for _, b := range n.Present() {
		size += int64(bits.OnesCount8(b)) * DataBlock
	}
	return size
}

// AllBlocks is st_blocks: the record's blocks are those of the OSTs alone.
func (n *Inode) AllBlocks() uint64 { return n.Blocks + uint64(n.Space())/512 }
