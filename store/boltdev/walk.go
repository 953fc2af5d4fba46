package boltdev

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/strakefs/strake/store"
)

// walker reads a tree from the file in key order, whatever is damaged. It trusts only records that pass their checksums: a damaged range
// reaches from one such record to the next, unless a guess names the key. What it hands out is not reused.
type walker struct {
	// record gets each good record, with a nil value for a tombstone, and returns false to end the walk. It may be nil.
	record func(key, value []byte) bool
	// damaged gets each damaged range before the record behind it. The guess is nil unless the range is one key. It may be nil.
	damaged func(store.Damage, *guess)
	// branchesOnly reads no leaves, and only looks for conflicts.
	branchesOnly bool

	// seen is the pages that belong to the tree, and conflicts those that it points to although they are listed as free.
	seen      pageSet
	conflicts []uint64
	readBytes int64
	ended     bool // record has returned false

	tree   tree
	from   []byte
	height int           // see tree.height
	depth  int           // of the last leaf, plus one
	floor  []byte        // all keys below it are accounted for
	gap    *store.Damage // begun and not ended
	err    error
}

// walk begins at or somewhat before from. Its error is a failure of the host, never damage.
func (w *walker) walk(t *tree, from []byte) error {
	w.tree, w.from, w.seen = *t, from, pageSet{}
	if t.pages.mapped != nil {
		w.tree.pages = t.pages.unmapped()
	}
	w.height = w.tree.height()
	p, err := w.tree.root()
	w.page(p, err, slot{id: t.rootID()})
	if !w.over() {
		w.checkDepth(w.height, t.rootID())
		w.closeGap(nil)
	}
	return w.err
}

// slot is what a page's parent says of it. The root has no keys, and a last child no limit.
type slot struct {
	id           uint64
	depth        int
	first, limit []byte
}

func (w *walker) over() bool { return w.ended || w.err != nil }

// after is the lowest key above key.
func after(key []byte) []byte { return append(key[:len(key):len(key)], 0) }

func (w *walker) damage(from []byte, id uint64, why error) *store.Damage {
	where := fmt.Sprint("page ", id)
	if id == 0 {
		where = "the root page"
	}
	if table, ok := strings.CutPrefix(w.tree.name, bucketOf("")); ok {
		return &store.Damage{Table: table, From: from, Cause: fmt.Sprintf("%s of %s %v", where, dbName, why)}
	}
	return &store.Damage{From: from, Cause: fmt.Sprintf("bucket %s: %s of %s %v", w.tree.name, where, dbName, why)}
}

// openGap notes that records may be missing from here on.
func (w *walker) openGap(id uint64, why error) {
	if w.gap == nil {
		w.gap = w.damage(w.floor, id, why)
	}
}

// closeGap ends the gap before a key, or with nil at the table's end.
func (w *walker) closeGap(key []byte) {
	if w.gap != nil && w.damaged != nil {
		w.gap.To = key
		w.damaged(*w.gap, nil)
	}
	w.gap = nil
}

// checkDepth opens a gap if the last leaf lay higher than another.
func (w *walker) checkDepth(other int, id uint64) {
	if w.depth > 0 && w.depth-1 < other {
		w.openGap(id, flaw("has lost a subtree, or the page before it has"))
	}
}

func (w *walker) page(p page, err error, at slot) {
	w.readBytes += int64(max(len(p), pageBytes))
	switch {
	case err == flawFree:
		w.conflicts = append(w.conflicts, at.id)
	case err != nil:
	case at.depth == maxDepth || w.seen.has(at.id) || at.depth > 0 && !w.fits(p, at):
		err = flawMisplaced
	case !p.leaf() && !p.filled(), !w.tree.summed && !p.sound(0):
		err = flawLayout
	}
	if err != nil {
		w.openGap(at.id, err)
		if !isFlaw(err) {
			w.err = err
		}
		return
	}
	span := uint64(1)
	if at.id != 0 && p.filled() {
		span = p.span()
	}
	w.seen.add(at.id, span)
	for id := at.id + 1; id < at.id+span; id++ {
		if w.tree.pages.free.has(id) {
			w.conflicts = append(w.conflicts, id)
		}
	}
	if p.leaf() {
		w.leaf(p, at)
	} else {
		w.branch(p, at)
	}
}

// fits reports whether a page is the one that its parent means. A leaf whose first record is damaged is judged by the others.
func (w *walker) fits(p page, at slot) bool {
	if fits := p.beginsWith(at.first); fits || !p.leaf() || p.count() == 0 {
		return fits
	}
	if _, _, ok := w.tree.record(p, 0); ok {
		return false
	}
	for i := 1; i < p.count(); i++ {
		if key, _, ok := w.tree.record(p, i); ok && (bytes.Compare(key, at.first) <= 0 || at.limit != nil && bytes.Compare(key, at.limit) >= 0) {
			return false
		}
	}
	return true
}

// firstChild returns the child of a branch that the walk begins with. A key counts only if its child confirms it.
func (w *walker) firstChild(p page) int {
	i := 0
	for i+1 < p.count() && len(w.from) > 0 && bytes.Compare(p.key(i+1), w.from) <= 0 {
		i++
	}
	for ; i > 0; i-- {
		if child, err := w.tree.pages.load(p.child(i)); err == nil && child.beginsWith(p.key(i)) {
			break
		}
	}
	return i
}

func (w *walker) branch(p page, at slot) {
	i := 0
	if w.depth == 0 && w.gap == nil { // still on the way down
		if i = w.firstChild(p); i > 0 {
			w.floor = p.key(i)
		}
	}
	for ; i < p.count() && !w.over(); i++ {
		child := slot{id: p.child(i), depth: at.depth + 1, first: p.key(i), limit: at.limit}
		if i+1 < p.count() {
			child.limit = p.key(i + 1)
		}
		if w.branchesOnly && child.depth >= w.height && !w.tree.pages.free.has(child.id) {
			continue
		}
		c, err := w.tree.pages.load(child.id)
		w.page(c, err, child)
	}
}

func (w *walker) leaf(p page, at slot) {
	w.checkDepth(at.depth, at.id)
	w.depth = at.depth + 1
	for i, good := 0, true; i < p.count() && !w.over(); i++ {
		key, value, ok := w.tree.record(p, i)
		// Behind a damaged element nobody knows where the next one should begin.
		if good = ok && (!good || p.follows(i)) && bytes.Compare(key, w.floor) >= 0; good {
			w.closeGap(key)
			w.floor = after(key)
			w.ended = w.record != nil && !w.record(key, value)
		} else if ok || !w.guessed(p, i, at) {
			w.openGap(at.id, flawChecksum)
		}
	}
	if !p.filled() {
		w.openGap(at.id, flawLayout)
	}
}

// guessed reports a damaged record by its key, if that can be told.
func (w *walker) guessed(p page, i int, at slot) bool {
	g := w.tree.guess(p, i)
	if g == nil || w.gap != nil || bytes.Compare(g.key, w.floor) < 0 || at.limit != nil && bytes.Compare(g.key, at.limit) >= 0 {
		return false
	}
	if i == 0 && at.depth > 0 && !bytes.Equal(g.key, at.first) && !p.beginsWith(at.first) {
		return false
	}
	d := w.damage(g.key, at.id, flawChecksum)
	d.To = after(g.key)
	w.floor = d.To
	if w.damaged != nil {
		w.damaged(*d, g)
	}
	return true
}
