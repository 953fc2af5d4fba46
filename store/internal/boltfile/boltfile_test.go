package boltfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
)

const (
	testBucket  = TablePrefix + "x"
	testRecords = 300
)

// keyOf is long, so that few records make a tree of three levels.
func keyOf(i int) []byte   { return fmt.Appendf(nil, "%0200d", i) }
func valueOf(i int) []byte { return fmt.Append(nil, "value ", i) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newTestTree has bbolt write a table, and returns it from a copy in memory that the test may damage.
func newTestTree(t *testing.T) *Tree {
	path := filepath.Join(t.TempDir(), FileName)
	db, err := bolt.Open(path, 0o600, &bolt.Options{PageSize: PageBytes, NoSync: true, NoGrowSync: true})
	must(t, err)
	defer db.Close()
	must(t, db.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucket([]byte(testBucket))
		for i := 0; i < testRecords && err == nil; i++ {
			sum := RecordSum(Checksum([]byte(testBucket)), keyOf(i), valueOf(i))
			err = b.Put(keyOf(i), binary.BigEndian.AppendUint32(valueOf(i), sum))
		}
		return err
	}))
	file, err := os.ReadFile(path)
	must(t, err)
	pages := &Pager{Mapped: file, File: bytes.NewReader(file), Count: uint64(len(file) / PageBytes)}
	metas, err := ReadMetas(pages)
	must(t, err)
	_, pages.Free, err = pages.ReadFreelist(metas.Valid[0])
	must(t, err)
	catalog, _, err := ReadCatalog(pages, metas.Valid[0].Root)
	must(t, err)
	return NewTree(pages, catalog, testBucket, true)
}

func leafOf(tree *Tree, key []byte) Page {
	c := Cursor{Tree: tree}
	c.descend(key)
	return c.path[c.depth].page
}

func TestCursorReadsWhatBboltWrote(t *testing.T) {
	c := Cursor{Tree: newTestTree(t)}
	key, value, ok := c.Seek(nil)
	for i := range testRecords {
		if !ok || !bytes.Equal(key, keyOf(i)) || !bytes.Equal(value, valueOf(i)) {
			t.Fatalf("record %d is %q, %q, %t", i, key, value, ok)
		}
		key, value, ok = c.Next()
	}
	if !ok || key != nil || c.Tree.Height() != 2 {
		t.Errorf("the end is %q, %t, in a tree of height %d", key, ok, c.Tree.Height())
	}
}

func TestCursorAndGuardDoNotAllocate(t *testing.T) {
	tree := newTestTree(t)
	key := keyOf(100)
	checked := new(Checked)
	allocations := testing.AllocsPerRun(10, func() {
		c := Cursor{Tree: tree}
		c.Seek(key)
		for range 100 {
			c.Next()
		}
		g := NewGuard(tree, checked)
		if !g.Enter(key) || g.DamagedKeys() != nil || !g.CheckChange(0, nil, 1) {
			t.Error("the guard refuses a sound tree")
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestDamageCostsOnlyItsRecords(t *testing.T) {
	for name, c := range map[string]struct {
		harm      func(*Pager, Page)
		oneRecord bool
	}{
		"a bit of a value": {oneRecord: true, harm: func(_ *Pager, p Page) { p[bytes.Index(p, valueOf(100))] ^= 1 }},
		"a zeroed leaf":    {harm: func(_ *Pager, p Page) { clear(p) }},
		"a free leaf":      {harm: func(pages *Pager, p Page) { pages.Free = binary.LittleEndian.AppendUint64(nil, p.ID()) }},
	} {
		t.Run(name, func(t *testing.T) {
			tree := newTestTree(t)
			key := keyOf(100)
			leaf := leafOf(tree, key)
			wantLost := leaf.Count()
			if c.oneRecord {
				wantLost = 1
			}
			c.harm(tree.Pages, leaf)

			if _, value, ok := (&Cursor{Tree: tree}).Seek(key); ok {
				t.Errorf("the cursor returns %q", value)
			}
			g := NewGuard(tree, new(Checked))
			if entered := g.Enter(key); entered != c.oneRecord {
				t.Errorf("the guard enters the leaf: %t", entered)
			} else if entered && len(g.DamagedKeys()) != 1 {
				t.Errorf("the guard finds %q damaged", g.DamagedKeys())
			}

			lost := testRecords
			var found []store.Damage
			w := Walker{
				Record: func(_, _ []byte) bool {
					lost--
					return true
				},
				Damaged: func(d store.Damage, _ *Guess) { found = append(found, d) },
			}
			must(t, w.Walk(tree, nil))
			if lost != wantLost || len(found) != 1 || found[0].Table != "x" || !found[0].Covers(key) {
				t.Errorf("the walker misses %d records, want %d; it reports %v", lost, wantLost, found)
			}
		})
	}
}

func TestGuardRefusesAMergeWithADamagedNeighbour(t *testing.T) {
	tree := newTestTree(t)
	count := leafOf(tree, keyOf(0)).Count()
	leafOf(tree, keyOf(count))[ElementAt(2)+4]++ // the distance of a key
	g := NewGuard(tree, new(Checked))
	if !g.Enter(keyOf(0)) || !g.CheckChange(0, valueOf(0), bolt.DefaultFillPercent) {
		t.Fatal("it refuses a change that leaves the neighbour alone")
	}
	for i := 1; i < count-1; i++ {
		if !g.CheckChange(i, nil, bolt.DefaultFillPercent) {
			return
		}
	}
	t.Error("it lets the leaf shrink until bbolt merges it")
}
