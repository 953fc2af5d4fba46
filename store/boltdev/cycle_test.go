package boltdev

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/strakefs/strake/store"
)

// TestMergeWithAnAncestorIsRefused lets the root's first pointer lead to the root. Deletes then shrink the second branch, so that bbolt
// would merge that with its left neighbour, which is its own parent.
func TestMergeWithAnAncestorIsRefused(t *testing.T) {
	s := newSite(t, 1)
	_, closed := s.images()
	s.lay(closed, closed.db)
	x, err := examineUnlocked(s.options(true).withDefaults())
	s.must(err)
	defer x.close()
	tree := &x.tables[deepTable].Tree
	root, err := tree.Root()
	s.must(err)
	branch, err := tree.Pages.Load(root.Child(1))
	s.must(err)
	soundFrom := bytes.Clone(root.Key(1))
	// The branch's first leaf stays: its merge would look into the damaged subtree.
	deleted := store.Range{From: bytes.Clone(branch.Key(1)), To: bytes.Clone(root.Key(2))}
	db := bytes.Clone(closed.db)
	for _, at := range pointers(x, tree) {
		if binary.LittleEndian.Uint64(db[at:]) == root.Child(0) {
			binary.LittleEndian.PutUint64(db[at:], root.ID())
		}
	}
	s.lay(closed, db)

	d := s.open(false)
	tx := &store.Tx{}
	for i := range shapes[deepTable].keys {
		key := siteKey(deepTable, i)
		if bytes.Compare(key, deleted.From) >= 0 && bytes.Compare(key, deleted.To) < 0 {
			tx.Delete(deepTable, key)
			delete(s.model[deepTable], string(key))
		}
	}
	_, err = d.Publish(tx)
	s.must(err)
	s.commit(d)

	for _, damaged := range s.read(d) {
		if damaged.Table != deepTable || bytes.Compare(damaged.From, soundFrom) >= 0 {
			t.Fatalf("the commit has spread the damage to key %.8s of table %d", damaged.From, damaged.Table)
		}
	}
}
