package boltfile

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/strakefs/strake/store"
)

// Walker reads a tree from the file in key order, whatever is damaged. It trusts only records that pass their
// checksums: a damaged range reaches from one such record to the next, unless a guess names the key. What it hands out
// is not reused.
type Walker struct {
	// Record gets each good record, with a nil value for a tombstone, and returns false to end the walk. It may be nil.
	Record func(key, value []byte) bool
	// Damaged gets each damaged range before the record behind it. The guess is nil unless the range is one key. It may
	// be nil.
	Damaged func(store.Damage, *Guess)
	// BranchesOnly reads no leaves, and only looks for conflicts.
	BranchesOnly bool

	// Seen is the pages that belong to the tree, and Conflicts those that it points to although they are listed as free.
	Seen      PageSet
	Conflicts []uint64
	ReadBytes int64
	Ended     bool // Record has returned false

	tree   Tree
	from   []byte
	height int           // see Tree.Height
	depth  int           // of the last leaf, plus one
	floor  []byte        // all keys below it are accounted for
	gap    *store.Damage // begun and not ended
	err    error
}

// Walk begins at or somewhat before from. Its error is a failure of the host, never damage.
func (w *Walker) Walk(t *Tree, from []byte) error {
	w.tree = *t
	w.from = from
	w.Seen = PageSet{}
	if t.Pages.Mapped != nil {
		w.tree.Pages = t.Pages.Unmapped()
	}
	w.height = w.tree.Height()
	p, err := w.tree.Root()
	w.page(p, err, slot{id: t.RootID()})
	if !w.over() {
		w.checkDepth(w.height, t.RootID())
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

func (w *Walker) over() bool { return w.Ended || w.err != nil }

// After is the lowest key above key.
func After(key []byte) []byte { return append(key[:len(key):len(key)], 0) }

func (w *Walker) damage(from []byte, id uint64, why error) *store.Damage {
	where := fmt.Sprint("page ", id)
	if id == 0 {
		where = "the root page"
	}
	if table, ok := strings.CutPrefix(w.tree.Name, TablePrefix); ok {
		return &store.Damage{Table: table, From: from, Cause: fmt.Sprintf("%s of %s %v", where, FileName, why)}
	}
	return &store.Damage{From: from, Cause: fmt.Sprintf("bucket %s: %s of %s %v", w.tree.Name, where, FileName, why)}
}

// openGap notes that records may be missing from here on.
func (w *Walker) openGap(id uint64, why error) {
	if w.gap == nil {
		w.gap = w.damage(w.floor, id, why)
	}
}

// closeGap ends the gap before a key, or with nil at the table's end.
func (w *Walker) closeGap(key []byte) {
	if w.gap != nil && w.Damaged != nil {
		w.gap.To = key
		w.Damaged(*w.gap, nil)
	}
	w.gap = nil
}

// checkDepth opens a gap if the last leaf lay higher than another.
func (w *Walker) checkDepth(other int, id uint64) {
	if w.depth > 0 && w.depth-1 < other {
		w.openGap(id, Flaw("has lost a subtree, or the page before it has"))
	}
}

func (w *Walker) page(p Page, err error, at slot) {
	w.ReadBytes += int64(max(len(p), PageBytes))
	switch {
	case err == FlawFree:
		w.Conflicts = append(w.Conflicts, at.id)
	case err != nil:
	case at.depth == maxDepth, w.Seen.Has(at.id), at.depth > 0 && !w.fits(p, at):
		err = FlawMisplaced
	case !p.Leaf() && !p.Filled(), !w.tree.Summed && !p.sound(0):
		err = FlawLayout
	}
	if err != nil {
		w.openGap(at.id, err)
		if !IsFlaw(err) {
			w.err = err
		}
		return
	}
	span := uint64(1)
	if at.id != 0 && p.Filled() {
		span = p.Span()
	}
	w.Seen.Add(at.id, span)
	for id := at.id + 1; id < at.id+span; id++ {
		if w.tree.Pages.Free.Has(id) {
			w.Conflicts = append(w.Conflicts, id)
		}
	}
	if p.Leaf() {
		w.leaf(p, at)
	} else {
		w.branch(p, at)
	}
}

// fits reports whether a page is the one that its parent means. A leaf whose first record is damaged is judged by the
// others.
func (w *Walker) fits(p Page, at slot) bool {
	if fits := p.BeginsWith(at.first); fits || !p.Leaf() || p.Count() == 0 {
		return fits
	}
	if _, _, ok := w.tree.Record(p, 0); ok {
		return false
	}
	for i := 1; i < p.Count(); i++ {
		if key, _, ok := w.tree.Record(p, i); ok && (bytes.Compare(key, at.first) <= 0 || !Below(key, at.limit)) {
			return false
		}
	}
	return true
}

// firstChild returns the child of a branch that the walk begins with. A key counts only if its child confirms it.
func (w *Walker) firstChild(p Page) int {
	i := 0
	for i+1 < p.Count() && len(w.from) > 0 && bytes.Compare(p.Key(i+1), w.from) <= 0 {
		i++
	}
	for ; i > 0; i-- {
		if child, err := w.tree.Pages.Load(p.Child(i)); err == nil && child.BeginsWith(p.Key(i)) {
			break
		}
	}
	return i
}

func (w *Walker) branch(p Page, at slot) {
	i := 0
	if w.depth == 0 && w.gap == nil { // still on the way down
		if i = w.firstChild(p); i > 0 {
			w.floor = p.Key(i)
		}
	}
	for ; i < p.Count() && !w.over(); i++ {
		child := slot{id: p.Child(i), depth: at.depth + 1, first: p.Key(i), limit: at.limit}
		if i+1 < p.Count() {
			child.limit = p.Key(i + 1)
		}
		if w.BranchesOnly && child.depth >= w.height && !w.tree.Pages.Free.Has(child.id) {
			continue
		}
		c, err := w.tree.Pages.Load(child.id)
		w.page(c, err, child)
	}
}

func (w *Walker) leaf(p Page, at slot) {
	w.checkDepth(at.depth, at.id)
	w.depth = at.depth + 1
	for i, good := 0, true; i < p.Count() && !w.over(); i++ {
		key, value, ok := w.tree.Record(p, i)
		// Behind a damaged element nobody knows where the next one should begin.
		if good = ok && (!good || p.follows(i)) && bytes.Compare(key, w.floor) >= 0; good {
			w.closeGap(key)
			w.floor = After(key)
			w.Ended = w.Record != nil && !w.Record(key, value)
		} else if ok || !w.guessed(p, i, at) {
			w.openGap(at.id, FlawChecksum)
		}
	}
	if !p.Filled() {
		w.openGap(at.id, FlawLayout)
	}
}

// guessed reports a damaged record by its key, if that can be told.
func (w *Walker) guessed(p Page, i int, at slot) bool {
	g := w.tree.guess(p, i)
	if g == nil || w.gap != nil || bytes.Compare(g.Key, w.floor) < 0 || !Below(g.Key, at.limit) {
		return false
	}
	if i == 0 && at.depth > 0 && !bytes.Equal(g.Key, at.first) && !p.BeginsWith(at.first) {
		return false
	}
	d := w.damage(g.Key, at.id, FlawChecksum)
	d.To = After(g.Key)
	w.floor = d.To
	if w.Damaged != nil {
		w.Damaged(*d, g)
	}
	return true
}

// Below reports whether key lies below a range's end.
func Below(key, to []byte) bool { return to == nil || bytes.Compare(key, to) < 0 }
