package boltdev

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/strakefs/strake/store"
)

// errUnsound means that a write transaction would touch a damaged page. bbolt would crash on it, or copy the damage into new pages
// where it no longer shows. The transaction is given up, and repeated after a rebuild.
var errUnsound = errors.New("a commit has met a damaged page")

// guard changes one bucket. Before bbolt gets a key, the guard checks every page that bbolt may rewrite for it: those on the key's path, and
// their neighbours if a removal may lead to a merge. Keys must come in ascending order. Methods fault where the disk fails.
type guard struct {
	sink
	w      *writer
	table  string // empty for a bucket that is no table
	cursor cursor
	// The leaf of the last key, and the keys that belong in it.
	leaf page
	keys span
	// The least that is left of the leaf, and whether a key has been removed from it.
	leftBytes, leftCount int
	removed              bool
	// Whether the leaf's end, and its neighbours, have been checked.
	endChecked, aroundChecked bool
}

func (g *guard) unsound() error { return fmt.Errorf("%w in bucket %s", errUnsound, g.name) }

// find checks the way to key, and returns its index in the leaf, or -1.
func (g *guard) find(key []byte) (int, error) {
	g.w.progress.advance()
	if g.leaf == nil || !below(key, g.keys.to) || bytes.Compare(key, g.keys.from) < 0 {
		if err := g.enter(key); err != nil {
			return -1, err
		}
	}
	i, exact := g.leaf.search(key)
	if exact {
		return i, nil
	}
	if i == g.leaf.count() { // If a branch's key is damaged, key may belong in the next leaf.
		return -1, g.checkEnd()
	}
	return -1, nil
}

// checkEnd checks that no damage follows the leaf's last record.
func (g *guard) checkEnd() error {
	if !g.endChecked {
		c := g.cursor
		c.path[c.depth].at = g.leaf.count()
		if _, _, g.endChecked = c.current(); !g.endChecked {
			return g.unsound()
		}
	}
	return nil
}

// checkStart checks that no damage precedes the leaf's first record.
func (g *guard) checkStart() error {
	c := g.cursor
	moved, ok := c.sidestep(c.depth, -1)
	if moved {
		f := c.path[c.depth]
		_, _, ok = c.tree.record(f.page, f.at)
	}
	if !ok {
		return g.unsound()
	}
	return nil
}

// enter goes to the leaf of key.
func (g *guard) enter(key []byte) error {
	c := &g.cursor
	if _, ok := c.descend(key); !ok || !g.check(c, c.depth) {
		return g.unsound()
	}
	g.leaf, g.keys = c.path[c.depth].page, c.bounds(c.depth)
	g.leftBytes, g.leftCount = pageHeaderBytes, g.leaf.count()
	g.removed, g.endChecked, g.aroundChecked = false, false, false
	if g.leftCount > 0 {
		_, _, g.leftBytes = g.leaf.extent(g.leftCount - 1)
	}
	for i := 0; g.summed && i < g.leaf.count(); i++ {
		if _, _, ok := c.tree.record(g.leaf, i); !ok {
			return g.dropDamaged()
		}
	}
	return nil
}

// bounds returns the keys that belong in the path's page on a level.
func (c *cursor) bounds(level int) (keys span) {
	for _, f := range c.path[:level] {
		if f.at > 0 {
			keys.from = f.page.key(f.at)
		}
		if f.at+1 < f.page.count() {
			keys.to = f.page.key(f.at + 1)
		}
	}
	return keys
}

// check reports whether the pages of a path are sound, down to a level.
func (g *guard) check(c *cursor, level int) bool {
	for i, f := range c.path[:level+1] {
		p := f.page
		if i > 0 && g.w.checked.has(p.id()) {
			continue
		}
		if i == 0 && g.leaf != nil { // The root was checked with the first key.
			continue
		}
		if !p.sound(0) || i > 0 && !below(p.key(p.count()-1), c.bounds(i).to) {
			return false
		}
		g.w.checked.add(p.id(), 1)
	}
	return true
}

// checkAround checks the pages that bbolt may merge with those of the path. A small branch may be merged once more.
func (g *guard) checkAround() error {
	g.aroundChecked = true
	for level := g.cursor.depth; level > 0; level-- {
		for _, by := range [...]int{-1, 1} {
			for c := g.cursor; ; {
				moved, ok := c.sidestep(level, by)
				if !ok || moved && !g.check(&c, level) {
					return g.unsound()
				}
				p := c.path[level].page
				if _, _, size := p.extent(p.count() - 1); !moved || p.leaf() || !g.mergeable(size, p.count()-1) {
					break
				}
			}
		}
	}
	return nil
}

// mergeable is bbolt's test for a page that has lost an element.
func (g *guard) mergeable(size, count int) bool {
	return size <= int(pageBytes*g.FillPercent)/2 || count <= 1
}

// dropDamaged removes the records of a sound leaf that fail their checksums, and adds what they may have been to the lost ranges.
func (g *guard) dropDamaged() error {
	if g.table == "" {
		return g.unsound()
	}
	w := walker{
		record:  func(key, _ []byte) bool { return below(key, g.keys.to) },
		damaged: func(d store.Damage, _ *guess) { g.w.dropped = append(g.w.dropped, d) },
	}
	known := len(g.w.dropped)
	if err := w.walk(g.cursor.tree, g.keys.from); err != nil {
		return err
	}
	if len(g.w.dropped) == known {
		return g.unsound()
	}
	g.w.setLost(g.w.lost.widened(g.w.dropped[known:]...))
	for i := range g.leaf.count() {
		if _, _, ok := g.cursor.tree.record(g.leaf, i); !ok {
			if err := g.Delete(g.leaf.key(i)); err != nil {
				return err
			}
		}
	}
	return g.checkAround()
}

// lost returns the table's lost ranges.
func (g *guard) lost() damages {
	if len(g.w.lost) == 0 || g.table == "" {
		return nil
	}
	return g.w.lost.of(g.table)
}

// get returns the value that key had before the transaction, nil if there was none. known is false if it is damaged or may have been lost.
func (g *guard) get(key []byte) (value []byte, known bool, err error) {
	i, err := g.find(key)
	if err != nil {
		return nil, false, err
	}
	if i >= 0 {
		if _, value, ok := g.cursor.tree.record(g.leaf, i); ok {
			return value, true, nil
		}
	}
	return nil, g.lost().covering(key) == nil, nil
}

// checkShrinking checks what else matters when a record of the leaf gets another value, or with nil is removed.
func (g *guard) checkShrinking(i int, value []byte) (err error) {
	k, v, end := g.leaf.extent(i)
	if value != nil {
		g.leftBytes -= max(end-v-len(value), 0)
	} else {
		g.leftBytes, g.leftCount, g.removed = g.leftBytes-elementBytes-(end-k), g.leftCount-1, true
	}
	// A damaged range ends at the nearest good record. Without that record, the removed key would lie in it.
	if value == nil && i == 0 {
		err = g.checkStart()
	}
	if value == nil && i+1 == g.leaf.count() && err == nil {
		err = g.checkEnd()
	}
	if g.removed && !g.aroundChecked && g.mergeable(g.leftBytes, g.leftCount) && err == nil {
		err = g.checkAround()
	}
	return err
}

// set stores value, or removes the key if that is nil.
func (g *guard) set(key, value []byte) error {
	i, err := g.find(key)
	if err != nil {
		return err
	}
	if i >= 0 {
		if err := g.checkShrinking(i, value); err != nil {
			return err
		}
	}
	if d := g.lost().covering(key); d != nil && isOneKey(d) {
		g.w.setLost(g.w.lost.without(func(other store.Damage) bool { return same(d, &other) }))
	}
	return g.sink.set(key, value, g.lost())
}
