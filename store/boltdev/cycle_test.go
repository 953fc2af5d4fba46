package boltdev

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// TestMergeBesideAPointerToItsOwnPage lets the first pointer of a branch lead to that branch. Deletes then shrink the root's second branch,
// so that bbolt would merge it with the first one.
func TestMergeBesideAPointerToItsOwnPage(t *testing.T) {
	t.Run("in the root", func(t *testing.T) {
		mergeBesideACycle(t, func(root, _ boltfile.Page) boltfile.Page { return root })
	})
	t.Run("in the branch", func(t *testing.T) {
		mergeBesideACycle(t, func(_, branch boltfile.Page) boltfile.Page { return branch })
	})
}

// mergeBesideACycle damages the page that choose returns, and fails if a commit makes a key wrong, or damaged outside that pointer's range.
func mergeBesideACycle(t *testing.T, choose func(root, branch boltfile.Page) boltfile.Page) {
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
	cyclic := choose(root, branch)
	soundFrom := bytes.Clone(cyclic.Key(1))
	// The branch's first two leaves stay: their merge would follow the damaged pointer.
	deleted := store.Range{From: bytes.Clone(branch.Key(2)), To: bytes.Clone(root.Key(2))}
	db := bytes.Clone(closed.db)
	for _, at := range pointers(x, tree) {
		if binary.LittleEndian.Uint64(db[at:]) == cyclic.Child(0) {
			binary.LittleEndian.PutUint64(db[at:], cyclic.ID())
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
