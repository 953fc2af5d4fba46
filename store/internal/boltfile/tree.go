package boltfile

import (
	"encoding/binary"
)

// Tree is a bucket as one commit has left it.
type Tree struct {
	Pages  *Pager
	Name   string
	seed   uint32 // the checksum of the name
	Summed bool   // records have checksums
	Header []byte // nil if the bucket does not exist
}

// NewTree returns the tree of a bucket in a catalog. A bucket that does not exist is empty.
func NewTree(pages *Pager, c Catalog, name string, summed bool) *Tree {
	return &Tree{Pages: pages, Name: name, seed: Checksum([]byte(name)), Summed: summed, Header: c.Header(name)}
}

// RootID is 0 for a bucket that is inline or does not exist.
func (t *Tree) RootID() uint64 {
	if t.Header == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(t.Header)
}

var emptyLeaf = Page{8: kindLeaf, PageHeaderBytes - 1: 0}

// Root returns the root page. Its errors are those of Pager.Load.
func (t *Tree) Root() (Page, error) {
	if t.Header == nil {
		return emptyLeaf, nil
	}
	inline := Page(t.Header[BucketHeaderBytes:])
	switch id := t.RootID(); {
	case id != 0 && len(inline) == 0:
		return t.Pages.Load(id)
	case id != 0 || !inline.framed() || !inline.Leaf() || inline.ID() != 0:
		return nil, FlawHeader
	}
	return inline, nil
}

// Height is the depth of the first leaf, or 0 if that cannot be reached. A leaf that lies higher was reached by a
// damaged pointer that skips a level, and with it the rest of a subtree.
func (t *Tree) Height() int {
	p, err := t.Root()
	for depth := 0; err == nil && depth < maxDepth; depth++ {
		if p.Leaf() {
			return depth
		}
		first := p.Key(0)
		if p, err = t.Pages.Load(p.Child(0)); err == nil && !p.BeginsWith(first) {
			break
		}
	}
	return 0
}
