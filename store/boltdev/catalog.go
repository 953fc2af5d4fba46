package boltdev

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"
	"strings"
)

// catalog is a copy of the records of bbolt's root bucket: for each bucket, in the order of their names, the name's length (4), the
// header's length (4), both big-endian, the name and the header. A header is little-endian: the root page (8) and the sequence number (8).
// If the root page is 0, the bucket's only leaf follows inline.
type catalog []byte

const (
	bucketHeaderBytes = 16
	flagBucket        = 1
)

// all yields the name and the header of each bucket.
func (c catalog) all() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, header []byte) bool) {
		for b := c; len(b) >= 8; {
			name := 8 + int(binary.BigEndian.Uint32(b))
			end := name + int(binary.BigEndian.Uint32(b[4:]))
			if end > len(b) || end-name < bucketHeaderBytes || !yield(b[8:name], b[name:end:end]) {
				return
			}
			b = b[end:]
		}
	}
}

// header is nil if there is no such bucket.
func (c catalog) header(bucket string) []byte {
	for name, header := range c.all() {
		if string(name) == bucket {
			return header
		}
	}
	return nil
}

// ours reports whether the catalog has the buckets that every device has.
func (c catalog) ours() bool { return c.header(bucketDevice) != nil && c.header(bucketLabel) != nil }

// tables names the tables.
func (c catalog) tables() (names []string) {
	for name := range c.all() {
		if table, ok := strings.CutPrefix(string(name), bucketOf("")); ok {
			names = append(names, table)
		}
	}
	return names
}

// catalogReader reads a catalog from its pages.
type catalogReader struct {
	pages   *pager
	catalog catalog
	seen    pageSet
	err     error // a failure of the host, else the first flaw
}

// readCatalog returns what can be read of a catalog, and its pages. With an error, buckets may be missing.
func readCatalog(pages *pager, root uint64) (catalog, pageSet, error) {
	r := catalogReader{pages: pages, seen: pageSet{}}
	r.page(root, nil, 0)
	return r.catalog, r.seen, r.err
}

func (r *catalogReader) fail(err error) {
	if r.err == nil || !isFlaw(err) {
		r.err = err
	}
}

func (r *catalogReader) page(id uint64, first []byte, depth int) {
	p, err := r.pages.load(id)
	switch {
	case err != nil:
	case !p.sound(flagBucket):
		err = flawLayout
	case depth == maxDepth || r.seen.has(id) || first != nil && !p.beginsWith(first):
		err = flawMisplaced
	}
	if err != nil {
		r.fail(err)
		return
	}
	r.seen.add(id, p.span())
	if p.leaf() && p.count() > 0 {
		_, _, size := p.extent(p.count() - 1)
		r.catalog = slices.Grow(r.catalog, size)
	}
	for i := range p.count() {
		if p.leaf() {
			r.bucket(p, i)
		} else {
			r.page(p.child(i), p.key(i), depth+1)
		}
	}
}

func (r *catalogReader) bucket(p page, i int) {
	name, header, end := p.extent(i)
	if end-header < bucketHeaderBytes {
		r.fail(flawLayout)
		return
	}
	if tag := binary.LittleEndian.Uint64(p[header+8:]); tag != 0 && tag != nameTag(p[name:header]) {
		r.fail(flawChecksum)
		return
	}
	r.catalog = binary.BigEndian.AppendUint32(r.catalog, uint32(header-name))
	r.catalog = append(binary.BigEndian.AppendUint32(r.catalog, uint32(end-header)), p[name:end]...)
}

// beginsWith reports whether key is the page's first.
func (p page) beginsWith(key []byte) bool {
	return p.count() > 0 && len(key) > 0 && bytes.Equal(p.key(0), key)
}

// tree is a bucket as one commit has left it.
type tree struct {
	pages  *pager
	name   string
	seed   uint32 // the checksum of the name
	summed bool   // records have checksums
	header []byte // nil if the bucket does not exist
}

// rootID is 0 for a bucket that is inline or does not exist.
func (t *tree) rootID() uint64 {
	if t.header == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(t.header)
}

var emptyLeaf = page{8: kindLeaf, pageHeaderBytes - 1: 0}

func (t *tree) root() (page, error) {
	if t.header == nil {
		return emptyLeaf, nil
	}
	inline := page(t.header[bucketHeaderBytes:])
	switch id := t.rootID(); {
	case id != 0 && len(inline) == 0:
		return t.pages.load(id)
	case id != 0 || !inline.framed() || !inline.leaf() || inline.id() != 0:
		return nil, flawHeader
	}
	return inline, nil
}

// height is the depth of the first leaf, or 0 if that cannot be reached. A leaf that lies higher was reached by a damaged pointer that
// skips a level, and with it the rest of a subtree.
func (t *tree) height() int {
	p, err := t.root()
	for depth := 0; err == nil && depth < maxDepth; depth++ {
		if p.leaf() {
			return depth
		}
		first := p.key(0)
		if p, err = t.pages.load(p.child(0)); err == nil && !p.beginsWith(first) {
			break
		}
	}
	return 0
}
