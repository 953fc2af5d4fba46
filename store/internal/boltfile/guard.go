package boltfile

import (
	"bytes"
	"sync/atomic"

	"github.com/strakefs/strake/store"
)

// Guard checks the pages that bbolt may rewrite for changes to one tree: those on each key's path, and their neighbours
// if a removal may lead to a merge. Keys must come in ascending order. After a check has failed, the transaction must
// be given up. Checked.MergesAreSafe is the last check. Methods fault where the disk fails.
type Guard struct {
	cursor  Cursor
	checked *Checked
	// The leaf of the last key, and the range of keys that belong in it.
	leaf     Page
	from, to []byte
	// The least that is left of the leaf, and whether a key has been removed from it.
	leftBytes, leftCount int
	removed              bool
	// Whether the leaf's end, and its neighbours, have been checked.
	endChecked, aroundChecked bool
}

// NewGuard returns a guard for a tree. It takes the pages in checked for sound, and adds those that it finds sound.
func NewGuard(t *Tree, checked *Checked) Guard {
	return Guard{cursor: Cursor{Tree: t}, checked: checked}
}

// CacheHeight sets Cursor.Height for the guard's reads.
func (g *Guard) CacheHeight(height *atomic.Int32) { g.cursor.Height = height }

// Covers reports whether key belongs in the leaf that was entered last.
func (g *Guard) Covers(key []byte) bool {
	return g.leaf != nil && Below(key, g.to) && bytes.Compare(key, g.from) >= 0
}

// Enter goes to the leaf of key, and reports whether the pages on the way are sound. The methods below need a leaf.
func (g *Guard) Enter(key []byte) bool {
	c := &g.cursor
	if _, ok := c.descend(key); !ok || !g.check(c, c.depth) {
		return false
	}
	g.leaf = c.path[c.depth].page
	g.from, g.to = c.bounds(c.depth)
	g.leftBytes = PageHeaderBytes
	g.leftCount = g.leaf.Count()
	g.removed = false
	g.endChecked = false
	g.aroundChecked = false
	if g.leftCount > 0 {
		_, _, g.leftBytes = g.leaf.Extent(g.leftCount - 1)
	}
	return true
}

// Find returns the index of key in the leaf, or -1. ok is false if damage leaves its absence unproven.
func (g *Guard) Find(key []byte) (i int, ok bool) {
	i, exact := g.leaf.search(key)
	if exact {
		return i, true
	}
	if i == g.leaf.Count() { // If a branch's key is damaged, key may belong in the next leaf.
		return -1, g.checkEnd()
	}
	return -1, true
}

// Value returns that of a record of the leaf, as Tree.Record does.
func (g *Guard) Value(i int) (value []byte, ok bool) {
	_, value, ok = g.cursor.Tree.Record(g.leaf, i)
	return value, ok
}

// DamagedKeys returns the keys, as they are stored, of the leaf's records that fail their checksums.
func (g *Guard) DamagedKeys() (keys [][]byte) {
	for i := range g.leaf.Count() {
		if _, _, ok := g.cursor.Tree.Record(g.leaf, i); !ok {
			keys = append(keys, g.leaf.Key(i))
		}
	}
	return keys
}

// DamagedRanges returns the ranges in which the true keys of those records lie. Its error is that of Walker.Walk.
func (g *Guard) DamagedRanges() (found []store.Damage, err error) {
	w := Walker{
		Record:  func(key, _ []byte) bool { return Below(key, g.to) },
		Damaged: func(d store.Damage, _ *Guess) { found = append(found, d) },
	}
	err = w.Walk(g.cursor.Tree, g.from)
	return found, err
}

// CheckChange checks what else matters when a record of the leaf gets another value, or with nil is removed. fill is
// the bucket's FillPercent.
func (g *Guard) CheckChange(i int, value []byte, fill float64) bool {
	k, v, end := g.leaf.Extent(i)
	if value != nil {
		g.leftBytes -= max(end-v-len(value), 0)
	} else {
		g.leftBytes -= elementBytes + end - k
		g.leftCount--
		g.removed = true
		// A damaged range ends at the nearest good record. Without that record, the removed key would lie in it.
		if i == 0 && !g.checkStart() {
			return false
		}
		if i+1 == g.leaf.Count() && !g.checkEnd() {
			return false
		}
	}
	mayMerge := g.removed && mergeable(g.leftBytes, g.leftCount, fill)
	if mayMerge && !g.aroundChecked {
		return g.CheckAround(fill)
	}
	return true
}

// CheckAround checks the pages that bbolt may merge with those of the path. A small branch may be merged once more.
func (g *Guard) CheckAround(fill float64) bool {
	g.aroundChecked = true
	g.checked.mayMerge = true
	for level := g.cursor.depth; level > 0; level-- {
		for _, by := range [...]int{-1, 1} {
			for c := g.cursor; ; {
				moved, ok := c.sidestep(level, by)
				if !ok || (moved && !g.check(&c, level)) {
					return false
				}
				p := c.path[level].page
				if _, _, size := p.Extent(p.Count() - 1); !moved || p.Leaf() || !mergeable(size, p.Count()-1, fill) {
					break
				}
			}
		}
	}
	return true
}

// mergeable is bbolt's test for a page that has lost an element.
func mergeable(size, count int, fill float64) bool {
	return size <= int(PageBytes*fill)/2 || count <= 1
}

// checkEnd checks that no damage follows the leaf's last record.
func (g *Guard) checkEnd() bool {
	if !g.endChecked {
		c := g.cursor
		c.path[c.depth].at = g.leaf.Count()
		_, _, g.endChecked = c.current()
	}
	return g.endChecked
}

// checkStart checks that no damage precedes the leaf's first record.
func (g *Guard) checkStart() bool {
	c := g.cursor
	moved, ok := c.sidestep(c.depth, -1)
	if moved {
		f := c.path[c.depth]
		_, _, ok = c.Tree.Record(f.page, f.at)
	}
	return ok
}

// check reports whether the pages of a path are sound, down to a level.
func (g *Guard) check(c *Cursor, level int) bool {
	for i, f := range c.path[:level+1] {
		p := f.page
		if i == 0 && g.leaf != nil { // The root was checked with the first key.
			continue
		}
		isKnownSound := i > 0 && g.checked.sound.Has(p.ID())
		if !isKnownSound && !p.sound(0) {
			return false
		}
		// A page that is sound in one place may not fit in another: a damaged pointer can lead back to an ancestor.
		if _, limit := c.bounds(i); i > 0 && !Below(p.Key(p.Count()-1), limit) {
			return false
		}
		g.checked.add(p, i == 0)
	}
	return true
}
