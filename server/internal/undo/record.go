package undo

import (
	"encoding/binary"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

// ImagesName is the name of the table of headers and images.
const ImagesName = "images"

// Specs are the tables of a Store: the images, and then a history.Book with the cuts.
func Specs() []store.Spec { return []store.Spec{{Name: ImagesName}, history.BookSpec()} }

const (
	blockBytes    = ofd.BlockBytes
	segmentBlocks = 256
	segmentBytes  = segmentBlocks * blockBytes
	// segmentsEnd is above the index of every segment.
	segmentsEnd = ofd.MaxObjectBytes/segmentBytes + 1
)

// The keys of the table of images, big-endian:
//
//	object (12)  0               epoch (4)    a header
//	object (12)  1  segment (4)  epoch (4)    the images of one MiB
const (
	keyHeader byte = iota
	keySegment
	keyEnd
)

func objectKey(id fid.ObjectID, kind byte) []byte {
	return append(id.AppendKey(make([]byte, 0, fid.ObjectKeySize+9)), kind)
}

func headerKey(id fid.ObjectID, epoch fid.Epoch) []byte {
	return history.AppendEpoch(objectKey(id, keyHeader), epoch)
}

func segmentKey(id fid.ObjectID, index uint64, epoch fid.Epoch) []byte {
	return history.AppendEpoch(binary.BigEndian.AppendUint32(objectKey(id, keySegment), uint32(index)), epoch)
}

// trust says why a header may be believed.
type trust byte

const (
	// trustOwn is for what the OST has saved itself. header.transno is the object's data version then.
	trustOwn trust = iota
	// trustVouched is for what the healer has vouched for, at header.transno.
	trustVouched
	trustNone
)

// header is big-endian:
//
//	 0  1  trust
//	 1  8  transno
//	 9  8  size
//	17  8  blocks of 512 bytes
//	25 12  mtime: seconds, nanoseconds
type header struct {
	epoch        fid.Epoch
	trust        trust
	transno      uint64
	size, blocks uint64
	mtime        attr.Time
}

const headerBytes = 37

func headerOf(a *ofd.Attr) header {
	return header{transno: a.DataVersion, size: a.Size, blocks: a.Blocks, mtime: a.Mtime}
}

func (h *header) encode() []byte {
	b := append(make([]byte, 0, headerBytes), byte(h.trust))
	for _, n := range [...]uint64{h.transno, h.size, h.blocks, uint64(h.mtime.Sec)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return binary.BigEndian.AppendUint32(b, h.mtime.Nsec)
}

// decodeHeader reads a header. One that does not decode has no trust.
func decodeHeader(key, v []byte) header {
	_, epoch := history.SplitEpoch(key)
	if len(v) != headerBytes || trust(v[0]) > trustNone {
		return header{epoch: epoch, trust: trustNone}
	}
	be := binary.BigEndian
	return header{
		epoch: epoch, trust: trust(v[0]), transno: be.Uint64(v[1:]), size: min(be.Uint64(v[9:]), ofd.MaxObjectBytes),
		blocks: be.Uint64(v[17:]), mtime: attr.Time{Sec: int64(be.Uint64(v[25:])), Nsec: be.Uint32(v[33:])},
	}
}

// kind is what a segment has of one block.
type kind byte

const (
	noImage kind = iota
	imageHole
	imageData
	imageLost
)

// segment is the images of one MiB in one epoch. Its record has 2 bits for the kind of each block, the first block in the
// lowest bits, and then the crc32c of each block with data.
type segment struct {
	index uint64
	epoch fid.Epoch
	kinds [segmentBlocks]kind
	sums  [segmentBlocks]uint32
}

const kindsBytes = segmentBlocks / 4

func (s *segment) offset(block int) uint64 { return s.index*segmentBytes + uint64(block)*blockBytes }

func segmentExtent(index uint64) extent.Extent {
	return extent.Extent{Start: index * segmentBytes, End: (index + 1) * segmentBytes}
}

func (s *segment) isEmpty() bool { return s.kinds == [segmentBlocks]kind{} }

// dataBytes is the space that the segment's images take in the undo file.
func (s *segment) dataBytes() (size int64) {
	for _, k := range s.kinds {
		if k == imageData {
			size += blockBytes
		}
	}
	return size
}

func (s *segment) encode() []byte {
	b := make([]byte, kindsBytes)
	for i, k := range s.kinds {
		b[i/4] |= byte(k) << (i % 4 * 2)
		if k == imageData {
			b = binary.BigEndian.AppendUint32(b, s.sums[i])
		}
	}
	return b
}

// decodeSegment reads a record of images. If it does not decode, all of its blocks are lost.
func decodeSegment(key, v []byte) *segment {
	rest, epoch := history.SplitEpoch(key)
	s := &segment{epoch: epoch, index: uint64(binary.BigEndian.Uint32(rest[len(rest)-4:]))}
	sums := v[min(len(v), kindsBytes):]
	sound := len(v) >= kindsBytes
	for i := 0; sound && i < segmentBlocks; i++ {
		s.kinds[i] = kind(v[i/4] >> (i % 4 * 2) & 3)
		if s.kinds[i] != imageData {
			continue
		}
		if sound = len(sums) >= 4; sound {
			s.sums[i] = binary.BigEndian.Uint32(sums)
			sums = sums[4:]
		}
	}
	if !sound || len(sums) > 0 {
		for i := range s.kinds {
			s.kinds[i] = imageLost
		}
	}
	return s
}

// Blocks is a set of the blocks of one segment.
type Blocks [segmentBlocks / 8]byte

// Has reports whether a block is in the set.
func (b *Blocks) Has(i int) bool { return b[i/8]>>(i%8)&1 != 0 }

// Add adds a block.
func (b *Blocks) Add(i int) { b[i/8] |= 1 << (i % 8) }

// runs iterates over the longest runs [first, end) of blocks in the set.
func (b *Blocks) runs(yield func(first, end int) bool) {
	for first := 0; first < segmentBlocks; first++ {
		end := first
		for end < segmentBlocks && b.Has(end) {
			end++
		}
		if end > first && !yield(first, end) {
			return
		}
		first = end
	}
}

// blocksOf are the blocks of a segment that ext touches.
func blocksOf(index uint64, ext extent.Extent) (b Blocks) {
	if part := ext.Intersect(segmentExtent(index)); !part.Empty() {
		for off := ofd.WholeBlocks(part).Start; off < part.End; off += blockBytes {
			b.Add(int(off % segmentBytes / blockBytes))
		}
	}
	return b
}

// An undo file is an object file of the device. Its group is the object's with fileGroupBit, and its ID has the epoch
// above the object's ID.
const (
	fileGroupBit = 0x80
	fileIDBits   = 40
)

// IsFile reports whether id names an undo file, which is no object.
func IsFile(id fid.ObjectID) bool { return id.Group&fileGroupBit != 0 && id.Epoch() == 0 }

func fileOf(id fid.ObjectID, epoch fid.Epoch) fid.ObjectID {
	return fid.ObjectID{Group: id.Group | fileGroupBit, ID: uint64(epoch)<<fileIDBits | id.ID}
}

func objectOfFile(file fid.ObjectID) (fid.ObjectID, fid.Epoch) {
	return fid.ObjectID{Group: file.Group &^ fileGroupBit, ID: file.ID & (1<<fileIDBits - 1)}, fid.Epoch(file.ID >> fileIDBits)
}
