package boltfile

import (
	"encoding/binary"
	"iter"
	"slices"
	"strings"
)

// Catalog is a copy of the records of bbolt's root bucket: for each bucket, in the order of their names, the name's
// length (4), the header's length (4), both big-endian, the name and the header. A header is little-endian: the root
// page (8) and the sequence number (8). If the root page is 0, the bucket's only leaf follows inline.
type Catalog []byte

const (
	// BucketHeaderBytes is the size of a bucket's header without an inline leaf.
	BucketHeaderBytes = 16
	flagBucket        = 1
)

// All yields the name and the header of each bucket.
func (c Catalog) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, header []byte) bool) {
		for b := c; len(b) >= 8; {
			name := 8 + int(binary.BigEndian.Uint32(b))
			end := name + int(binary.BigEndian.Uint32(b[4:]))
			if end > len(b) || end-name < BucketHeaderBytes || !yield(b[8:name], b[name:end:end]) {
				return
			}
			b = b[end:]
		}
	}
}

// Header is nil if there is no such bucket.
func (c Catalog) Header(bucket string) []byte {
	for name, header := range c.All() {
		if string(name) == bucket {
			return header
		}
	}
	return nil
}

// Tables names the tables.
func (c Catalog) Tables() (names []string) {
	for name := range c.All() {
		if table, ok := strings.CutPrefix(string(name), TablePrefix); ok {
			names = append(names, table)
		}
	}
	return names
}

// catalogReader reads a catalog from its pages.
type catalogReader struct {
	pages   *Pager
	catalog Catalog
	seen    PageSet
	err     error // a failure of the host, else the first flaw
}

// ReadCatalog returns what can be read of a catalog, and its pages. With an error, buckets may be missing.
func ReadCatalog(pages *Pager, root uint64) (Catalog, PageSet, error) {
	r := catalogReader{pages: pages, seen: PageSet{}}
	r.page(root, nil, 0)
	return r.catalog, r.seen, r.err
}

func (r *catalogReader) fail(err error) {
	if r.err == nil || !IsFlaw(err) {
		r.err = err
	}
}

func (r *catalogReader) page(id uint64, first []byte, depth int) {
	p, err := r.pages.Load(id)
	switch {
	case err != nil:
	case !p.sound(flagBucket):
		err = FlawLayout
	case depth == maxDepth, r.seen.Has(id), first != nil && !p.BeginsWith(first):
		err = FlawMisplaced
	}
	if err != nil {
		r.fail(err)
		return
	}
	r.seen.Add(id, p.Span())
	if p.Leaf() && p.Count() > 0 {
		_, _, size := p.Extent(p.Count() - 1)
		r.catalog = slices.Grow(r.catalog, size)
	}
	for i := range p.Count() {
		if p.Leaf() {
			r.bucket(p, i)
		} else {
			r.page(p.Child(i), p.Key(i), depth+1)
		}
	}
}

func (r *catalogReader) bucket(p Page, i int) {
	name, header, end := p.Extent(i)
	if end-header < BucketHeaderBytes {
		r.fail(FlawLayout)
		return
	}
	if tag := binary.LittleEndian.Uint64(p[header+8:]); tag != 0 && tag != NameTag(p[name:header]) {
		r.fail(FlawChecksum)
		return
	}
	r.catalog = binary.BigEndian.AppendUint32(r.catalog, uint32(header-name))
	r.catalog = append(binary.BigEndian.AppendUint32(r.catalog, uint32(end-header)), p[name:end]...)
}
