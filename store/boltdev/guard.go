package boltdev

import (
	"errors"
	"fmt"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// errUnsound means that a write transaction would touch a damaged page. bbolt would crash on it, or copy the damage
// into new pages where it no longer shows. The transaction is given up, and repeated after a rebuild.
var errUnsound = errors.New("a commit has met a damaged page")

// guard changes one bucket. Before bbolt gets a key, the guard has every page checked that bbolt may rewrite for it.
// Keys must come in ascending order. Methods fault where the disk fails.
type guard struct {
	sink
	w     *writer
	table string // empty for a bucket that is no table
	pages boltfile.Guard
}

func (g *guard) unsound() error { return fmt.Errorf("%w in bucket %s", errUnsound, g.name) }

// find checks the way to key, and returns its index in the leaf, or -1.
func (g *guard) find(key []byte) (int, error) {
	g.w.progress.advance()
	if !g.pages.Covers(key) {
		if err := g.enter(key); err != nil {
			return -1, err
		}
	}
	i, ok := g.pages.Find(key)
	if !ok {
		return -1, g.unsound()
	}
	return i, nil
}

// enter goes to the leaf of key.
func (g *guard) enter(key []byte) error {
	if !g.pages.Enter(key) {
		return g.unsound()
	}
	if !g.summed {
		return nil
	}
	if keys := g.pages.DamagedKeys(); len(keys) > 0 {
		return g.dropDamaged(keys)
	}
	return nil
}

// dropDamaged removes the records of a sound leaf that fail their checksums, and adds what they may have been to the
// lost ranges.
func (g *guard) dropDamaged(keys [][]byte) error {
	if g.table == "" {
		return g.unsound()
	}
	found, err := g.pages.DamagedRanges()
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return g.unsound()
	}
	g.w.dropped = append(g.w.dropped, found...)
	g.w.setLost(g.w.lost.widened(found...))
	for _, key := range keys {
		if err := g.Delete(key); err != nil {
			return err
		}
	}
	if !g.pages.CheckAround(g.FillPercent) {
		return g.unsound()
	}
	return nil
}

// lost returns the table's lost ranges.
func (g *guard) lost() damages {
	if len(g.w.lost) == 0 || g.table == "" {
		return nil
	}
	return g.w.lost.of(g.table)
}

// get returns the value that key had before the transaction, nil if there was none. known is false if it is damaged or
// may have been lost.
func (g *guard) get(key []byte) (value []byte, known bool, err error) {
	i, err := g.find(key)
	if err != nil {
		return nil, false, err
	}
	if i >= 0 {
		if value, ok := g.pages.Value(i); ok {
			return value, true, nil
		}
	}
	return nil, g.lost().covering(key) == nil, nil
}

// set stores value, or removes the key if that is nil.
func (g *guard) set(key, value []byte) error {
	i, err := g.find(key)
	if err != nil {
		return err
	}
	if i >= 0 && !g.pages.CheckChange(i, value, g.FillPercent) {
		return g.unsound()
	}
	if d := g.lost().covering(key); d != nil && isOneKey(d) {
		g.w.setLost(g.w.lost.without(func(other store.Damage) bool { return same(d, &other) }))
	}
	return g.sink.set(key, value, g.lost())
}
