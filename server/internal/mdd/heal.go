package mdd

import (
	"errors"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// LayoutChange is a change of one file's encoded layout. Old is empty for a new file, and New for one that is destroyed.
type LayoutChange struct {
	FID      fid.FID
	Old, New []byte
	// Queued says that the file is in the heal queue afterwards, and Replay that a replay has made the change.
	Queued, Replay bool
}

// LayoutObserver is told of every published change of a layout that has objects before or after.
type LayoutObserver interface {
	// BeforePublish and AfterPublish enclose the publishing of a transaction with such changes. AfterPublish gets none if that has failed.
	BeforePublish(changes []LayoutChange)
	AfterPublish(changes []LayoutChange)
}

// SetLayout gives file n another encoded layout, and keeps the heal queue and the index in step. The caller puts n.
// Create does not call it for a new file without objects.
func (t *Txn) SetLayout(n *record.Inode, encoded []byte) {
	c := LayoutChange{FID: n.FID, Old: n.Layout, New: encoded, Replay: t.Replay}
	var had byte
	if layout.IsMirrored(c.Old) {
		had = t.HealEntry(n.FID)
	}
	if layout.IsMirrored(encoded) {
		l := &t.healed
		c.Queued = layout.IsUnsettled(encoded)
		if !c.Queued && l.Decode(encoded) == nil {
			awaitsComparison := had == record.HealCompare && l.HasCopies()
			c.Queued = record.NeedsHealing(l) || awaitsComparison
		}
	}
	switch {
	case c.Queued && had == 0:
		t.SetHealEntry(n.FID, record.HealLayout)
	case !c.Queued && had != 0:
		t.SetHealEntry(n.FID, 0)
	}
	t.Indexed.note(n.FID, n.Layout, encoded)
	n.Layout = encoded
	t.layouts = append(t.layouts, c)
	n.ObjectsChanged = true
}

// SetDefaultLayout gives directory n another encoded default layout, and keeps the index in step. The caller puts n.
func (t *Txn) SetDefaultLayout(n *record.Inode, encoded []byte) {
	t.Indexed.noteTemplates(n.FID, n.DefaultLayout, encoded)
	n.DefaultLayout = encoded
}

// HealEntry returns a file's entry in the heal queue, 0 if it has none. One that cannot be read counts as record.HealCompare.
func (t *Txn) HealEntry(f fid.FID) byte {
	switch v, err := t.NS.KV.Get(t.Env, t.NS.Tables.Heal, t.key(f)); {
	case errors.Is(err, store.ErrNotFound):
		return 0
	case len(v) == 1 && (v[0] == record.HealLayout || v[0] == record.HealRestored):
		return v[0]
	}
	return record.HealCompare
}

// SetHealEntry stores a file's entry in the heal queue, or removes it for 0.
func (t *Txn) SetHealEntry(f fid.FID, entry byte) {
	if entry == 0 {
		t.Tx.Delete(t.NS.Tables.Heal, t.key(f))
		return
	}
	t.Tx.Put(t.NS.Tables.Heal, t.key(f), append(t.Env.Alloc(1)[:0], entry))
}

// PublishBy has publish publish t.Tx. If that succeeds it tells the LayoutObserver, and enters the charges in the book.
func (t *Txn) PublishBy(publish func() error) error {
	list := t.NS.Snapshots.Pin()
	defer t.NS.Snapshots.Unpin()
	if err := t.Retention.complete(list); err != nil {
		return err
	}
	t.Retention.reset()
	observed := len(t.layouts) > 0 && t.NS.Layouts != nil
	if observed {
		t.NS.Layouts.BeforePublish(t.layouts)
	}
	err := t.NS.Index.publishWith(t.Tx, t.Env, &t.Indexed, func() error { return t.publishTrashed(list, publish) })
	if err == nil {
		t.NS.Losses.Forget(t.Died...)
		t.Charges.published()
	} else {
		t.layouts = t.layouts[:0]
	}
	if observed {
		t.NS.Layouts.AfterPublish(t.layouts)
	}
	return err
}

// AdoptMirror gives the empty file n the layout l, whose objects were a mirror of file from, with that file's size and a copy of its bytes on the
// MDT. It stores n without a stamp, and leaves n's former objects to the caller.
func (t *Txn) AdoptMirror(n, from *record.Inode, l *layout.Layout) error {
	t.Retention.Strip(n)
	t.SetLayout(n, t.EncodeLayout(l))
	t.ChownObjects(n, l)
	n.Size = from.Size
	n.Blocks = from.Blocks
	n.SizeValid = from.SizeValid && n.SizeValid
	n.State |= record.StateWritten
	t.Touch(n)
	if d := from.Data(); d.Version != 0 {
		d.Version = t.NextVersion(max(d.Version, n.Data().Version))
		if err := t.copyData(n, from.FID, &d); err != nil {
			return err
		}
		t.Charges.AddSpace(n, n.Space())
	}
	t.PutReported(n, false)
	t.Log(changelog.Layout, n.FID)
	return nil
}
