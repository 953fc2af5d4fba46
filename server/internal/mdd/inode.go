package mdd

import (
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

func (t *Txn) key(f fid.FID) []byte { return f.AppendKey(t.Env.Alloc(fid.KeySize)[:0]) }

// encode returns the record of n, which is about to be put, and keeps its entry of the trash in step.
func (t *Txn) encode(n *record.Inode) []byte {
	if n.InTrash() {
		t.updateTrashed(n)
	}
	return n.AppendTo(t.Env.Alloc(n.EncodedSize())[:0])
}

// Get reads an inode into n. One that does not exist is status.Stale, which makes a client's kernel look its name up again once.
// One that is damaged or lost satisfies IsDamaged. n has StateLost then if, and only if, it holds the placeholder of a repair.
func (t *Txn) Get(f fid.FID, n *record.Inode) error {
	if t.Gate != nil {
		if err := t.Gate.Admit(t, f); err != nil {
			return err
		}
	}
	return t.GetUngated(f, n)
}

// Gate decides whether an inode may be read now.
type Gate interface {
	Admit(t *Txn, f fid.FID) error
}

// GetUngated is Get without asking the Gate.
func (t *Txn) GetUngated(f fid.FID, n *record.Inode) error {
	v, err := t.reader(f).Get(t.Env, t.NS.Tables.Inode, t.key(f))
	switch {
	case err == nil:
		if err = n.Decode(f, v); err == nil && (n.State&record.StateLost == 0 || t.Repairing) {
			hiddenInTrash := n.InTrash() && t.Viewer != nil && !t.Viewer.SeesTrashed(f)
			hiddenKeeper := n.IsKeeper() && !t.SeesKeepers && !t.Repairing
			if hiddenInTrash || hiddenKeeper {
				return status.Stale
			}
			return nil
		}
		if err == nil {
			return fmt.Errorf("mdt: %v: %w", f, ErrLost)
		}
	case IsGone(err):
		return err
	case !errors.Is(err, store.ErrNotFound):
		err = fmt.Errorf("mdt: reading inode %v: %w", f, err)
	default:
		if _, named := t.NS.Losses.name(f); !named || t.Repairing {
			return status.Stale
		}
		err = fmt.Errorf("mdt: %v: %w", f, ErrLost)
	}
	n.State = 0
	return err
}

// IsGone reports whether err is Get's for an inode that does not exist. Other errors of kind Stale are not.
func IsGone(err error) bool { k, ok := err.(status.Kind); return ok && k == status.Stale }

// GetDir reads a directory into dir and checks that c may look names up in it.
func (t *Txn) GetDir(c *attr.Cred, f fid.FID, dir *record.Inode) error {
	if err := t.Get(f, dir); err != nil {
		return err
	}
	return posix.MaySearch(c, dir.Posix())
}

// Put adds an inode's record to the transaction, stamped with it.
func (t *Txn) Put(n *record.Inode) {
	if t.compound.KV != nil && n.IsDir() { // The record replaces earlier steps that have stamped the content.
		t.PutNew(n)
		return
	}
	t.Altered = append(t.Altered, n.FID)
	t.putStamped(n)
}

// putStamped is Put for a change that Txn.Altered leaves out.
func (t *Txn) putStamped(n *record.Inode) {
	n.Own = record.Stamp{Client: n.Own.Followed(t.Client, t.NS.KV.Committed())}
	if n.ObjectsChanged {
		t.Tx.Put(t.NS.Tables.Inode, t.key(n.FID), t.encode(n), record.AtOwnStamp, record.AtContentStamp)
		return
	}
	t.Tx.Put(t.NS.Tables.Inode, t.key(n.FID), t.encode(n), record.AtOwnStamp)
}

// PutNew is Put that stamps a directory's content too, as a new one needs. It charges nothing.
func (t *Txn) PutNew(n *record.Inode) {
	if !n.IsDir() {
		t.Put(n)
		return
	}
	n.Own = record.Stamp{Client: n.Own.Followed(t.Client, t.NS.KV.Committed())}
	n.Content = n.Own
	t.Tx.Put(t.NS.Tables.Inode, t.key(n.FID), t.encode(n), record.AtOwnStamp, record.AtContentStamp)
}

// PutAtime adds the record of an inode whose access time alone has moved. The stamp stays: no operation depends on that
// time, so none waits for its commit, and no replay is refused when a crash has lost it.
func (t *Txn) PutAtime(n *record.Inode) {
	if t.compound.hasChanged(n.FID) { // The record replaces earlier steps that have stamped it.
		t.Put(n)
		return
	}
	t.Tx.Put(t.NS.Tables.Inode, t.key(n.FID), t.encode(n))
}

// PutReported adds a file's record after a size report. Unless stamped it keeps its stamp, as with PutAtime: if a crash loses the report, the
// file's data still tells size and mtime.
func (t *Txn) PutReported(n *record.Inode, stamped bool) {
	if stamped {
		t.putStamped(n)
	} else if n.ObjectsChanged {
		t.Tx.Put(t.NS.Tables.Inode, t.key(n.FID), t.encode(n), record.AtContentStamp)
	} else {
		t.Tx.Put(t.NS.Tables.Inode, t.key(n.FID), t.encode(n))
	}
}

// Touch sets ctime to now. It never goes back.
func (t *Txn) Touch(n *record.Inode) {
	t.markMtime(n)
	n.Ctime = t.Now.Later(n.Ctime)
}

// UpdateDir adds a delta to a directory's link count, entry count and times, and makes the same change in n.
func (t *Txn) UpdateDir(n *record.Inode, nlink int32, entries int64) {
	if !t.NS.Has(n.FID) {
		return
	}
	d := t.Env.Alloc(record.DeltaSize)
	record.PutDelta(d, nlink, entries, t.Now, record.Stamp{Transno: t.NS.KV.Committed(), Client: t.Client})
	t.Tx.Delta(t.NS.Tables.Inode, t.key(n.FID), d, record.DeltaAtContent)
	n.Nlink += uint32(nlink)
	n.Entries += uint64(entries)
	n.Size = record.DirSize(n.Entries)
	n.Mtime = t.Now
	t.Touch(n)
}

// EncodeLayout encodes l into the Env's memory.
func (t *Txn) EncodeLayout(l *layout.Layout) []byte {
	t.layoutBuf = l.Append(t.layoutBuf[:0])
	return t.Env.Copy(t.layoutBuf)
}

// ChownObjects logs for the OSTs that the objects of l belong to file n and its owner.
func (t *Txn) ChownObjects(n *record.Inode, l *layout.Layout) {
	t.NS.Objects.Chown(t.Tx, t.Env, l, n.FID, OwnerOf(n))
}

// SwapLayouts exchanges the layouts, sizes and bytes on the MDT of two files of one owner, and stores both.
func (t *Txn) SwapLayouts(a, b *record.Inode) error {
	la, lb := &t.tmpl, &layout.Layout{}
	if err := a.DecodeLayout(la); err != nil {
		return err
	}
	if err := b.DecodeLayout(lb); err != nil {
		return err
	}
	la.Change()
	lb.Change()
	la.Gen = max(la.Gen, lb.Gen)
	lb.Gen = la.Gen
	// Either file may have writers.
	la.Unsettled = la.HasCopies()
	lb.Unsettled = lb.HasCopies()
	t.SetLayout(a, t.EncodeLayout(lb))
	t.SetLayout(b, t.EncodeLayout(la))
	t.ChownObjects(a, lb)
	t.ChownObjects(b, la)
	a.Size, b.Size = b.Size, a.Size
	a.Blocks, b.Blocks = b.Blocks, a.Blocks
	known, written := a.SizeValid && b.SizeValid, (a.State|b.State)&record.StateWritten
	for _, n := range [...]*record.Inode{a, b} {
		n.SizeValid = known
		n.State |= written
		t.Touch(n)
		t.NS.Mtimes.Forget(n) // The times of the objects that it gets are not its own.
	}
	if err := t.swapData(a, b); err != nil {
		return err
	}
	for _, n := range [...]*record.Inode{a, b} {
		t.Put(n)
		t.Log(changelog.Layout, n.FID)
		t.Retention.swapped = append(t.Retention.swapped, *n)
	}
	return nil
}
