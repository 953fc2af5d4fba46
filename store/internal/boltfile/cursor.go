package boltfile

import (
	"bytes"
	"sync/atomic"
)

// Cursor reads a mapped tree without allocating, and checks only what its result depends on:
//
//   - every page on its path is framed and not free, and begins with its parent's key;
//   - a record that it returns passes its checksum;
//   - a key is absent only between two records that pass their checksums and are neighbours.
//
// A method that returns false has met something wrong. The cursor is useless then, and a walker finds out what is lost.
// The caller must recover from faults.
type Cursor struct {
	Tree   *Tree
	Height *atomic.Int32 // remembers Tree.Height plus one; may be nil
	path   [maxDepth]frame
	depth  int // of the leaf
}

// frame is a page on a cursor's path, and the element that the path goes through.
type frame struct {
	page Page
	at   int
}

// descend goes to the first element not below key in the leaf where key belongs. That may be the leaf's end.
func (c *Cursor) descend(key []byte) (exact, ok bool) {
	root, err := c.Tree.Root()
	if err != nil {
		return false, false
	}
	c.path[0].page = root
	for c.depth = 0; ; c.depth++ {
		f := &c.path[c.depth]
		f.at, exact = f.page.search(key)
		if f.page.Leaf() {
			return exact, true
		}
		if !exact && f.at > 0 {
			f.at--
		}
		if !c.enter(c.depth) {
			return false, false
		}
	}
}

// enter puts the child that a branch on the path stands on below it.
func (c *Cursor) enter(level int) bool {
	f := &c.path[level]
	p, err := c.Tree.Pages.Load(f.page.Child(f.at))
	if err != nil || level+1 == maxDepth || !p.BeginsWith(f.page.Key(f.at)) {
		return false
	}
	c.path[level+1] = frame{page: p}
	return true
}

// sidestep replaces the path's page on a level by its neighbour: by is 1 for the next one, -1 for the one before. The
// path below is void then.
func (c *Cursor) sidestep(level, by int) (moved, ok bool) {
	up := level - 1
	for up >= 0 && (c.path[up].at+by < 0 || c.path[up].at+by >= c.path[up].page.Count()) {
		up--
	}
	if up < 0 {
		return false, true
	}
	for c.path[up].at += by; up < level; up++ {
		if !c.enter(up) || c.path[up+1].page.Leaf() != (up+1 == c.depth) {
			return false, false
		}
		if by < 0 {
			f := &c.path[up+1]
			f.at = f.page.Count() - 1
		}
	}
	return true, true
}

// Seek returns the first record not below key; a nil k is the end.
func (c *Cursor) Seek(key []byte) (k, v []byte, ok bool) {
	exact, ok := c.descend(key)
	if !ok {
		return nil, nil, false
	}
	if f := &c.path[c.depth]; !exact && f.at > 0 {
		if _, _, ok := c.Tree.Record(f.page, f.at-1); !ok || !f.page.follows(f.at-1) {
			return nil, nil, false
		}
	}
	k, v, ok = c.current()
	return k, v, ok && (k == nil || exact || bytes.Compare(k, key) > 0)
}

// Next returns the record behind the one that was returned last.
func (c *Cursor) Next() (k, v []byte, ok bool) {
	f := &c.path[c.depth]
	last := f.page.Key(f.at)
	f.at++
	k, v, ok = c.current()
	return k, v, ok && (k == nil || bytes.Compare(k, last) > 0)
}

// current returns the record that the cursor stands on, or from a leaf's end the first of the next leaf.
func (c *Cursor) current() (k, v []byte, ok bool) {
	f := &c.path[c.depth]
	if f.at == f.page.Count() {
		if moved, ok := c.sidestep(c.depth, 1); !moved {
			return nil, nil, ok && c.deepEnough()
		}
	}
	k, v, ok = c.Tree.Record(f.page, f.at)
	return k, v, ok && f.page.follows(f.at)
}

// deepEnough reports whether the leaf lies as deep as the tree's first.
func (c *Cursor) deepEnough() bool {
	switch {
	case c.depth == 0:
		return true
	case c.Height == nil:
		return c.depth >= c.Tree.Height()
	case c.Height.Load() == 0:
		c.Height.Store(int32(c.Tree.Height()) + 1)
	}
	return c.depth+1 >= int(c.Height.Load())
}

// bounds returns the range of keys that belong in the path's page on a level. A nil to is the tree's end.
func (c *Cursor) bounds(level int) (from, to []byte) {
	for _, f := range c.path[:level] {
		if f.at > 0 {
			from = f.page.Key(f.at)
		}
		if f.at+1 < f.page.Count() {
			to = f.page.Key(f.at + 1)
		}
	}
	return from, to
}
