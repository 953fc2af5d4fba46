package boltdev

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sort"

	"golang.org/x/sys/unix"
)

// page is a branch or a leaf of bbolt's file, with its overflow pages. bbolt trusts what it reads, so this package reads pages itself.
// Little-endian:
//
//	 0  8  its own number; 0 in a bucket that lies inline
//	 8  2  1: branch, 2: leaf, 16: list of free pages
//	10  2  number of elements
//	12  4  number of overflow pages
//	16     elements of 16 bytes, then their keys and values without a gap, then zeros
//
// A branch's element is the key's distance (4) and length (4), and the child's number (8). The key is the child's first. A leaf's element is
// flags (4), the key's distance (4) and length (4), and the value's length (4).
//
// All methods but framed need a page that is framed.
type page []byte

const (
	pageHeaderBytes = 16
	elementBytes    = 16

	kindBranch   = 1
	kindLeaf     = 2
	kindFreelist = 16

	// maxSpan bounds the pages of one leaf: bbolt splits a leaf of more than four records.
	maxSpan = 5 * (maxKeyBytes + maxValueBytes) / pageBytes
	// maxDepth bounds a tree. A branch has two children at least.
	maxDepth = 24
)

// flaw is an error that says what is wrong with a page.
type flaw string

func (f flaw) Error() string { return string(f) }

const (
	flawOutside    flaw = "lies outside the file"
	flawUnreadable flaw = "cannot be read"
	flawHeader     flaw = "has a damaged header"
	flawLayout     flaw = "has damaged elements"
	flawFree       flaw = "is both in use and listed as free"
	flawMisplaced  flaw = "does not fit its parent"
	flawChecksum   flaw = "has a record that fails its checksum"
)

func isFlaw(err error) bool {
	var f flaw
	return errors.As(err, &f)
}

func (p page) id() uint64   { return binary.LittleEndian.Uint64(p) }
func (p page) kind() uint16 { return binary.LittleEndian.Uint16(p[8:]) }
func (p page) count() int   { return int(binary.LittleEndian.Uint16(p[10:])) }
func (p page) span() uint64 { return 1 + uint64(binary.LittleEndian.Uint32(p[12:])) }
func (p page) leaf() bool   { return p[8] == kindLeaf }

func elementAt(i int) int { return pageHeaderBytes + i*elementBytes }

func (p page) child(i int) uint64 { return binary.LittleEndian.Uint64(p[elementAt(i)+8:]) }
func (p page) flags(i int) uint32 { return binary.LittleEndian.Uint32(p[elementAt(i):]) }

// extent returns where an element says that its key and its value begin, and where they end.
func (p page) extent(i int) (key, value, end int) {
	at := elementAt(i)
	e, le := p[at:at+elementBytes], binary.LittleEndian
	if !p.leaf() {
		key = at + int(le.Uint32(e))
		value = key + int(le.Uint32(e[4:]))
		return key, value, value
	}
	key = at + int(le.Uint32(e[4:]))
	value = key + int(le.Uint32(e[8:]))
	return key, value, value + int(le.Uint32(e[12:]))
}

// key is nil if the element points outside the page.
func (p page) key(i int) []byte {
	key, value, _ := p.extent(i)
	if value > len(p) {
		return nil
	}
	return p[key:value:value]
}

// framed reports whether the header is a branch's or a leaf's, and its count agrees with the first element.
func (p page) framed() bool {
	if len(p) < pageHeaderBytes || p.kind() != kindBranch && p.kind() != kindLeaf || elementAt(p.count()) > len(p) {
		return false
	}
	if p.count() == 0 {
		return p.leaf() && allZero(p[pageHeaderBytes:min(len(p), elementAt(1))])
	}
	key, _, _ := p.extent(0)
	return key == elementAt(p.count())
}

func allZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

// follows reports whether an element's bytes begin where those of the element before end.
func (p page) follows(i int) bool {
	if i == 0 {
		return true
	}
	_, _, before := p.extent(i - 1)
	key, _, _ := p.extent(i)
	return key == before
}

// filled reports whether the page is as long as its last element needs.
func (p page) filled() bool {
	end := pageHeaderBytes
	if p.count() > 0 {
		_, _, end = p.extent(p.count() - 1)
	}
	if p.id() == 0 {
		return end == len(p)
	}
	return end <= len(p) && end > len(p)-pageBytes
}

// sound reports whether bbolt can rewrite the page without harm: its elements lie one behind the other, in key order. flags are those
// that a leaf's elements must have.
func (p page) sound(flags uint32) bool {
	var last []byte
	next := elementAt(p.count())
	for i := range p.count() {
		key, value, end := p.extent(i)
		if key != next || end > len(p) || p.leaf() && p.flags(i) != flags || bytes.Compare(last, p[key:value]) >= 0 {
			return false
		}
		last, next = p[key:value], end
	}
	return p.filled()
}

// search returns the first element whose key is not below key. Even in a damaged page, key was compared with that element and the one before.
func (p page) search(key []byte) (i int, exact bool) {
	for end := p.count(); i < end; {
		mid := (i + end) / 2
		switch c := bytes.Compare(p.key(mid), key); {
		case c == 0:
			return mid, true
		case c < 0:
			i = mid + 1
		default:
			end = mid
		}
	}
	return i, false
}

// pager reads the pages of one commit: from the map if there is one, which faults where the disk fails, else from the file.
type pager struct {
	mapped []byte
	file   io.ReaderAt
	count  uint64 // of pages
	free   freelist
	// resident covers count pages of the map. It is nil if mapped is no map of a file.
	resident *residency
}

// unmapped returns a pager that reads the file.
func (p *pager) unmapped() *pager { return &pager{file: p.file, count: p.count, free: p.free} }

// read returns n pages. Its error is a flaw, unless the host is at fault and not the disk.
func (p *pager) read(id, n uint64) (page, error) {
	if id >= p.count || n > p.count-id {
		return nil, flawOutside
	}
	if p.mapped != nil {
		return p.readMapped(id, n)
	}
	b := make([]byte, n*pageBytes)
	switch _, err := p.file.ReadAt(b, int64(id*pageBytes)); {
	case err == io.EOF:
		return nil, flawOutside
	case errors.Is(err, unix.EIO), errors.Is(err, unix.EBADMSG), errors.Is(err, unix.EUCLEAN), errors.Is(err, unix.EILSEQ), errors.Is(err, unix.ENODATA):
		return nil, flawUnreadable
	default:
		return b, err
	}
}

// load returns a framed page that is not free. A free one may be an older version of the page that was meant, whole and with good checksums.
func (p *pager) load(id uint64) (page, error) {
	if p.free.has(id) {
		return nil, flawFree
	}
	b, err := p.read(id, 1)
	if err != nil {
		return nil, err
	}
	if b.id() != id || id < 2 || b.span() > maxSpan {
		return nil, flawHeader
	}
	if b.span() > 1 {
		if b, err = p.read(id, b.span()); err != nil {
			return nil, err
		}
	}
	if !b.framed() {
		return nil, flawHeader
	}
	return b, nil
}

// freelist is the numbers of free pages, 8 bytes each, ascending. It is nil when they are not known.
type freelist []byte

func (f freelist) at(i int) uint64 { return binary.LittleEndian.Uint64(f[8*i:]) }

func (f freelist) has(id uint64) bool {
	i := sort.Search(len(f)/8, func(i int) bool { return f.at(i) >= id })
	return i < len(f)/8 && f.at(i) == id
}

// readFreelist returns a copy of the pages that hold a commit's list of free pages, and the list in them.
func (p *pager) readFreelist(m meta) (page, freelist, error) {
	b, err := p.read(m.freelist, 1)
	if err == nil && (b.id() != m.freelist || b.kind() != kindFreelist || b.span() > 2+m.pages/(pageBytes/8)) {
		err = flawHeader
	}
	if err == nil {
		b, err = p.read(m.freelist, b.span())
	}
	if err != nil {
		return nil, nil, err
	}
	return parseFreelist(bytes.Clone(b), m)
}

// parseFreelist is readFreelist for pages that are in memory.
func parseFreelist(b page, m meta) (page, freelist, error) {
	ids, n := freelist(b[pageHeaderBytes:]), uint64(b.count())
	if n == 0xffff { // The count is then the first element.
		ids, n = ids[8:], ids.at(0)
	}
	if n > uint64(len(ids)/8) || !allZero(ids[8*n:]) {
		return nil, nil, flawLayout
	}
	for i, last := 0, uint64(1); i < int(n); i++ {
		id := ids.at(i)
		if id <= last || id >= m.pages || id == m.root || id >= m.freelist && id < m.freelist+b.span() {
			return nil, nil, flawLayout
		}
		last = id
	}
	return b, ids[:8*n], nil
}

// pageSet is a set of page numbers.
type pageSet map[uint64]uint64

func (s pageSet) has(id uint64) bool { return s[id/64]>>(id%64)&1 != 0 }

// add adds n pages from id on.
func (s pageSet) add(id, n uint64) {
	for ; n > 0; id, n = id+1, n-1 {
		s[id/64] |= 1 << (id % 64)
	}
}

func (s pageSet) addAll(other pageSet) {
	for i, bits := range other {
		s[i] |= bits
	}
}
