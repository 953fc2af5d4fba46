package mdd

import (
	"bytes"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// indexChange is a change of a file's encoded layout, or of a directory's default layout.
type indexChange struct {
	inode    fid.FID
	old, new []byte
}

// IndexChanges is what one transaction means for the index. It becomes steps only when the transaction is published, because the index may
// come to cover an inode until then.
type IndexChanges struct {
	list    []indexChange
	discard bool

	steps indexSteps
	// neutral is the last encoded layout that was found to need no OST.
	neutral []byte
}

func (c *IndexChanges) reset() {
	c.list = c.list[:0]
	c.discard = false
}

// Discard makes the transaction discard the index. It is for a change of an inode whose former layout is not known.
func (c *IndexChanges) Discard() { c.discard = true }

func (c *IndexChanges) note(inode fid.FID, old, new []byte) {
	c.list = append(c.list, indexChange{inode, old, new})
}

// noteTemplates is note for layouts that rarely need an OST. Small files share one such layout, so their creates and unlinks neither decode
// it nor lock the index.
func (c *IndexChanges) noteTemplates(inode fid.FID, old, new []byte) {
	if c.needsOST(old) || c.needsOST(new) {
		c.note(inode, old, new)
	}
}

func (c *IndexChanges) needsOST(encoded []byte) bool {
	if len(encoded) == 0 || bytes.Equal(encoded, c.neutral) {
		return false
	}
	c.steps.new.Read(encoded)
	if len(c.steps.new.OSTs) > 0 {
		return true
	}
	c.neutral = append(c.neutral[:0], encoded...)
	return false
}

// IndexEntries is what the index has for one inode. It reuses its memory, and the zero value is ready.
type IndexEntries struct {
	// OSTs are those that the inode needs, in order. Shape is empty if it has no objects.
	OSTs  []layout.OSTIndex
	Shape []byte
	// Saved is its share of record.SavedKey.
	Saved int64

	layout layout.Layout
	shaper record.Shaper
}

// IndexedLayout returns the layout by which n is in the index.
func IndexedLayout(n *record.Inode) []byte {
	if n.IsDir() {
		return n.DefaultLayout
	}
	return n.Layout
}

// Read derives the entries from an encoded layout. One that does not decode has none.
func (x *IndexEntries) Read(encoded []byte) {
	x.OSTs = x.OSTs[:0]
	x.Shape = nil
	x.Saved = 0
	if len(encoded) > 0 && x.layout.Decode(encoded) == nil {
		x.OSTs = record.NeededOSTs(x.OSTs, &x.layout)
		x.Shape = x.shaper.Of(&x.layout)
		x.Saved = int64(x.layout.SavedBlocks())
	}
}

// indexSteps is the scratch memory for turning changes into steps.
type indexSteps struct{ old, new IndexEntries }

// add adds the steps of a change to tx, in the memory of e.
func (s *indexSteps) add(tx *store.Tx, e *env.Env, tables *Tables, c indexChange) {
	s.old.Read(c.old)
	s.new.Read(c.new)
	key := func(ost layout.OSTIndex) []byte {
		return record.AppendUserKey(e.Alloc(record.UserKeySize)[:0], ost, c.inode)
	}
	for _, ost := range s.old.OSTs {
		if _, stays := slices.BinarySearch(s.new.OSTs, ost); !stays {
			tx.Delete(tables.OSTIndex, key(ost))
		}
	}
	for _, ost := range s.new.OSTs {
		if _, had := slices.BinarySearch(s.old.OSTs, ost); !had {
			tx.Put(tables.OSTIndex, key(ost), append(e.Alloc(1)[:0], record.UserVersion))
		}
	}
	if more := s.new.Saved - s.old.Saved; more != 0 {
		tx.Delta(tables.Shapes, []byte(record.SavedKey), record.AppendShapeValue(nil, more, nil))
	}
	if !bytes.Equal(s.old.Shape, s.new.Shape) {
		countShape(tx, e, tables.Shapes, s.old.Shape, -1)
		countShape(tx, e, tables.Shapes, s.new.Shape, 1)
	}
}

func countShape(tx *store.Tx, e *env.Env, table store.Table, shape []byte, files int64) {
	if len(shape) == 0 {
		return
	}
	key := record.KeyOfShape(shape)
	delta := record.AppendShapeValue(e.Alloc(record.ShapeValueSize(shape))[:0], files, shape)
	tx.Delta(table, e.Copy(key[:]), delta)
}
