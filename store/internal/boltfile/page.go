package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"sort"

	"golang.org/x/sys/unix"
)

// Page is a branch or a leaf of bbolt's file, with its overflow pages. bbolt trusts what it reads, so this package
// reads pages itself. Little-endian:
//
//	 0  8  its own number; 0 in a bucket that lies inline
//	 8  2  1: branch, 2: leaf, 16: list of free pages
//	10  2  number of elements
//	12  4  number of overflow pages
//	16     elements of 16 bytes, then their keys and values without a gap, then zeros
//
// A branch's element is the key's distance (4) and length (4), and the child's number (8). The key is the child's
// first. A leaf's element is flags (4), the key's distance (4) and length (4), and the value's length (4).
//
// All methods but framed need a page that is framed.
type Page []byte

const (
	// PageHeaderBytes is the size of a page's header.
	PageHeaderBytes = 16
	elementBytes    = 16

	kindBranch   = 1
	kindLeaf     = 2
	kindFreelist = 16

	// maxSpan bounds the pages of one leaf: bbolt splits a leaf of more than four records.
	maxSpan = 5 * (MaxKeyBytes + MaxValueBytes) / PageBytes
	// maxDepth bounds a tree. A branch has two children at least.
	maxDepth = 24
)

// Flaw is an error that says what is wrong with a page.
type Flaw string

func (f Flaw) Error() string { return string(f) }

// The flaws of a page.
const (
	FlawOutside    Flaw = "lies outside the file"
	FlawUnreadable Flaw = "cannot be read"
	FlawHeader     Flaw = "has a damaged header"
	FlawLayout     Flaw = "has damaged elements"
	FlawFree       Flaw = "is both in use and listed as free"
	FlawMisplaced  Flaw = "does not fit its parent"
	FlawChecksum   Flaw = "has a record that fails its checksum"
)

// IsFlaw reports whether err is or wraps a Flaw.
func IsFlaw(err error) bool {
	var f Flaw
	return errors.As(err, &f)
}

// ID is the number that the page states as its own.
func (p Page) ID() uint64   { return binary.LittleEndian.Uint64(p) }
func (p Page) kind() uint16 { return binary.LittleEndian.Uint16(p[8:]) }

// Count is the number of elements.
func (p Page) Count() int { return int(binary.LittleEndian.Uint16(p[10:])) }

// Span counts the page and its overflow pages.
func (p Page) Span() uint64 { return 1 + uint64(binary.LittleEndian.Uint32(p[12:])) }

// Leaf reports whether the page is a leaf.
func (p Page) Leaf() bool { return p[8] == kindLeaf }

// ElementAt is the offset of an element in its page.
func ElementAt(i int) int { return PageHeaderBytes + i*elementBytes }

// Child is the page that a branch's element points to.
func (p Page) Child(i int) uint64 { return binary.LittleEndian.Uint64(p[ElementAt(i)+8:]) }
func (p Page) flags(i int) uint32 { return binary.LittleEndian.Uint32(p[ElementAt(i):]) }

// Extent returns where an element says that its key and its value begin, and where they end.
func (p Page) Extent(i int) (key, value, end int) {
	at := ElementAt(i)
	e, le := p[at:at+elementBytes], binary.LittleEndian
	if !p.Leaf() {
		key = at + int(le.Uint32(e))
		value = key + int(le.Uint32(e[4:]))
		return key, value, value
	}
	key = at + int(le.Uint32(e[4:]))
	value = key + int(le.Uint32(e[8:]))
	return key, value, value + int(le.Uint32(e[12:]))
}

// Key is nil if the element points outside the page.
func (p Page) Key(i int) []byte {
	key, value, _ := p.Extent(i)
	if value > len(p) {
		return nil
	}
	return p[key:value:value]
}

// framed reports whether the header is a branch's or a leaf's, and its count agrees with the first element.
func (p Page) framed() bool {
	if len(p) < PageHeaderBytes {
		return false
	}
	inTree := p.kind() == kindBranch || p.kind() == kindLeaf
	if !inTree || ElementAt(p.Count()) > len(p) {
		return false
	}
	if p.Count() == 0 {
		return p.Leaf() && allZero(p[PageHeaderBytes:min(len(p), ElementAt(1))])
	}
	key, _, _ := p.Extent(0)
	return key == ElementAt(p.Count())
}

func allZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

// follows reports whether an element's bytes begin where those of the element before end.
func (p Page) follows(i int) bool {
	if i == 0 {
		return true
	}
	_, _, before := p.Extent(i - 1)
	key, _, _ := p.Extent(i)
	return key == before
}

// Filled reports whether the page is as long as its last element needs.
func (p Page) Filled() bool {
	end := PageHeaderBytes
	if p.Count() > 0 {
		_, _, end = p.Extent(p.Count() - 1)
	}
	if p.ID() == 0 {
		return end == len(p)
	}
	return end <= len(p) && end > len(p)-PageBytes
}

// sound reports whether bbolt can rewrite the page without harm: its elements lie one behind the other, in key order.
// flags are those that a leaf's elements must have.
func (p Page) sound(flags uint32) bool {
	var last []byte
	next := ElementAt(p.Count())
	for i := range p.Count() {
		key, value, end := p.Extent(i)
		wrongFlags := p.Leaf() && p.flags(i) != flags
		if key != next || end > len(p) || wrongFlags || bytes.Compare(last, p[key:value]) >= 0 {
			return false
		}
		last = p[key:value]
		next = end
	}
	return p.Filled()
}

// search returns the first element whose key is not below key. Even in a damaged page, key was compared with that
// element and the one before.
func (p Page) search(key []byte) (i int, exact bool) {
	for end := p.Count(); i < end; {
		mid := (i + end) / 2
		switch c := bytes.Compare(p.Key(mid), key); {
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

// Pager reads the pages of one commit: from the map if there is one, which faults where the disk fails, else from the
// file.
type Pager struct {
	Mapped []byte
	File   io.ReaderAt
	Count  uint64 // of pages
	Free   Freelist
	// resident covers Count pages of the map. It is nil if Mapped is no map of a file.
	resident *residency
}

// Reset prepares a copy of a pager for another commit, which has count pages. Its free pages are not known yet.
func (p *Pager) Reset(count uint64) {
	p.Count = count
	p.Free = nil
	p.resident = p.resident.covering(count)
}

// SetMap has the pager read from a map of file.
func (p *Pager) SetMap(mapped []byte, file io.ReaderAt) {
	p.Mapped = mapped
	p.File = file
	p.resident = p.resident.covering(p.Count)
}

// Unmapped returns a pager that reads the file.
func (p *Pager) Unmapped() *Pager { return &Pager{File: p.File, Count: p.Count, Free: p.Free} }

// Read returns n pages. Its error is a flaw, unless the host is at fault and not the disk.
func (p *Pager) Read(id, n uint64) (Page, error) {
	if id >= p.Count || n > p.Count-id {
		return nil, FlawOutside
	}
	if p.Mapped != nil {
		return p.readMapped(id, n)
	}
	b := make([]byte, n*PageBytes)
	switch _, err := p.File.ReadAt(b, int64(id*PageBytes)); {
	case err == io.EOF:
		return nil, FlawOutside
	case errors.Is(err, unix.EIO), errors.Is(err, unix.EBADMSG), errors.Is(err, unix.EUCLEAN),
		errors.Is(err, unix.EILSEQ), errors.Is(err, unix.ENODATA):
		return nil, FlawUnreadable
	default:
		return b, err
	}
}

// Load returns a framed page that is not free. A free one may be an older version of the page that was meant, whole and
// with good checksums.
func (p *Pager) Load(id uint64) (Page, error) {
	if p.Free.Has(id) {
		return nil, FlawFree
	}
	b, err := p.Read(id, 1)
	if err != nil {
		return nil, err
	}
	if b.ID() != id || id < 2 || b.Span() > maxSpan {
		return nil, FlawHeader
	}
	if b.Span() > 1 {
		if b, err = p.Read(id, b.Span()); err != nil {
			return nil, err
		}
	}
	if !b.framed() {
		return nil, FlawHeader
	}
	return b, nil
}

// Freelist is the numbers of free pages, 8 bytes each, ascending. It is nil when they are not known.
type Freelist []byte

func (f Freelist) at(i int) uint64 { return binary.LittleEndian.Uint64(f[8*i:]) }

// Has reports whether a page is listed as free.
func (f Freelist) Has(id uint64) bool {
	i := sort.Search(len(f)/8, func(i int) bool { return f.at(i) >= id })
	return i < len(f)/8 && f.at(i) == id
}

// ReadFreelist returns a copy of the pages that hold a commit's list of free pages, and the list in them.
func (p *Pager) ReadFreelist(m Meta) (Page, Freelist, error) {
	b, err := p.Read(m.Freelist, 1)
	if err == nil && (b.ID() != m.Freelist || b.kind() != kindFreelist || b.Span() > 2+m.Pages/(PageBytes/8)) {
		err = FlawHeader
	}
	if err == nil {
		b, err = p.Read(m.Freelist, b.Span())
	}
	if err != nil {
		return nil, nil, err
	}
	return ParseFreelist(bytes.Clone(b), m)
}

// ParseFreelist is ReadFreelist for pages that are in memory.
func ParseFreelist(b Page, m Meta) (Page, Freelist, error) {
	ids, n := Freelist(b[PageHeaderBytes:]), uint64(b.Count())
	if n == 0xffff { // The count is then the first element.
		n = ids.at(0)
		ids = ids[8:]
	}
	if n > uint64(len(ids)/8) || !allZero(ids[8*n:]) {
		return nil, nil, FlawLayout
	}
	for i, last := 0, uint64(1); i < int(n); i++ {
		id := ids.at(i)
		holdsList := id >= m.Freelist && id < m.Freelist+b.Span()
		if id <= last || id >= m.Pages || id == m.Root || holdsList {
			return nil, nil, FlawLayout
		}
		last = id
	}
	return b, ids[:8*n], nil
}

// PageSet is a set of page numbers.
type PageSet map[uint64]uint64

// Has reports whether a page is in the set.
func (s PageSet) Has(id uint64) bool { return s[id/64]>>(id%64)&1 != 0 }

// Add adds n pages from id on.
func (s PageSet) Add(id, n uint64) {
	for ; n > 0; id, n = id+1, n-1 {
		s[id/64] |= 1 << (id % 64)
	}
}

// AddAll adds the pages of another set.
func (s PageSet) AddAll(other PageSet) {
	for i, bits := range other {
		s[i] |= bits
	}
}

// BeginsWith reports whether key is the page's first.
func (p Page) BeginsWith(key []byte) bool {
	return p.Count() > 0 && len(key) > 0 && bytes.Equal(p.Key(0), key)
}
