package heal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

const (
	// withdrawAtOnce bounds the files that are withdrawn side by side. They share commits.
	withdrawAtOnce = 64
	// refuseBatch bounds the objects of one call of Rollback.Refuse.
	refuseBatch = 1024
)

// withdrawal is one run of Files.Withdraw.
type withdrawal struct {
	osp.Rollback
	files        *Files
	hasSnapshots bool
	// stale and refused count files.
	stale, refused atomic.Int64

	mu    sync.Mutex
	moved []fid.FID // files that have gained an object on the OST during the scan; guarded by mu
}

// Withdraw takes out of use each object of an outdated OST whose file may have changed since the OST's baseline. A
// file's copies become stale if current OSTs have others in sync. Otherwise the OST refuses them. It returns the number
// of files of each kind, when all is on disk. It reads the inodes of the OST's files, or without a complete index all,
// and may be repeated. It fails while one of those is damaged: that file may have changed too, and may become
// readable again.
func (g *Files) Withdraw(ctx context.Context, r osp.Rollback) (stale, refused int64, err error) {
	w := &withdrawal{Rollback: r, files: g, hasSnapshots: g.ops.NS.Snapshots.List().Retains()}
	g.rollbacks.note(r.OST) // Before the scan: see withdrawIfFilled.
	// A swap or a split can hand an object to a file that the scan has passed.
	stop := g.WatchChanges(w.noteMove)
	defer stop()
	if err := w.scan(ctx); err != nil {
		return 0, 0, err
	}
	for moved := w.takeMoved(); len(moved) > 0; moved = w.takeMoved() {
		for _, f := range moved {
			if err := w.withdraw(ctx, f); err != nil {
				return 0, 0, err
			}
		}
	}
	return w.stale.Load(), w.refused.Load(), g.ops.WaitCommitted(ctx)
}

func (w *withdrawal) noteMove(f fid.FID, was, now *layout.Layout) {
	if now == nil {
		return
	}
	if was == nil {
		was = &layout.Layout{}
	}
	if slices.ContainsFunc(objectsNotIn(now, was), func(s layout.Stripe) bool { return s.OST == w.OST }) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.moved = append(w.moved, f)
	}
}

func (w *withdrawal) takeMoved() []fid.FID {
	w.mu.Lock()
	defer w.mu.Unlock()
	moved := w.moved
	w.moved = nil
	return moved
}

func (w *withdrawal) scan(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(withdrawAtOnce)
	var l layout.Layout
	var undecodable error
	inodes := w.files.ops.NS.ScanUsers([]layout.OSTIndex{w.OST}, fid.FID{})
	err := inodes.Each(ctx, func(n *record.Inode) bool {
		f := n.FID
		switch {
		case !n.IsFile():
		case w.mayHaveChanged(n):
			if err := l.Decode(n.Layout); err != nil {
				undecodable = fmt.Errorf("the layout of %v: %w", f, err)
			} else if w.uses(&l) {
				all.Go(func() error { return w.withdraw(ctx, f) })
			}
		case l.Decode(n.Layout) != nil:
		case w.isBeingFilled(&l):
			all.Go(func() error { return w.withdrawIfFilled(ctx, f) })
		case w.mayLackHistory(&l):
			all.Go(func() error { return w.queueHistory(ctx, f) })
		}
		return true
	})
	if damage := cmp.Or(inodes.Damage, undecodable); damage != nil {
		err = errors.Join(err, fmt.Errorf("%w: %w", osp.ErrInodesDamaged, damage))
	}
	return errors.Join(all.Wait(), err)
}

func (w *withdrawal) mayLackHistory(l *layout.Layout) bool {
	return w.hasSnapshots && l.HasCopies() && w.uses(l)
}

// queueHistory has the healer compare what snapshots have of an unchanged file, since the OST may have lost its part in them. The OST
// reports that itself only for objects that were written: the others do not know their file.
func (w *withdrawal) queueHistory(ctx context.Context, f fid.FID) error {
	if err := w.files.Doubt(ctx, f); !errors.Is(err, ErrGone) {
		return err
	}
	return nil
}

func (w *withdrawal) mayHaveChanged(n *record.Inode) bool {
	beingWritten := !n.SizeValid || layout.IsUnsettled(n.Layout) || w.files.hasWriters(n.FID)
	return beingWritten || w.Baseline == 0 || n.Content.Transno > w.Baseline
}

// withdrawIfFilled handles a file that the scan has found unchanged, with an object on the OST that is being filled. The healer may be about to
// publish that this object is in sync. So the inode is read again under its lock: an edit that follows sees File.RolledBackSince.
func (w *withdrawal) withdrawIfFilled(ctx context.Context, f fid.FID) error {
	file, changed, err := w.readLocked(ctx, f)
	switch {
	case errors.Is(err, ErrGone):
		return nil
	case err != nil:
		return err
	case changed:
		return w.withdraw(ctx, f)
	case w.mayLackHistory(&file.Layout):
		return w.queueHistory(ctx, f)
	}
	return nil
}

// readLocked waits for an edit of the file that is under way, and returns the file and mayHaveChanged.
func (w *withdrawal) readLocked(ctx context.Context, f fid.FID) (file *File, changed bool, err error) {
	o := w.files.ops.Own()
	defer o.End()
	var n record.Inode
	if file, err = w.files.lock(ctx, o, f, keepLayouts, &n); err != nil {
		return nil, false, err
	}
	return file, w.mayHaveChanged(&n), nil
}

// isBeingFilled reports whether the healer writes one of the file's objects on the OST.
func (w *withdrawal) isBeingFilled(l *layout.Layout) bool {
	for c := range l.Objects {
		if c.OST == w.OST && c.State == layout.Syncing {
			return true
		}
	}
	return false
}

func (w *withdrawal) uses(l *layout.Layout) bool {
	for c := range l.Objects {
		if c.OST == w.OST {
			return true
		}
	}
	return false
}

// withdraw takes one file's objects on the OST out of use.
func (w *withdrawal) withdraw(ctx context.Context, f fid.FID) error {
	file, err := w.files.ForgetResyncs(ctx, f, w.OST)
	if err == nil {
		file, err = w.markStale(ctx, file)
	}
	if errors.Is(err, ErrGone) {
		return nil
	}
	if err != nil {
		return err
	}
	left := w.toRefuse(file)
	if len(left) == 0 {
		w.stale.Add(1)
		return nil
	}
	w.refused.Add(1)
	for objects := range slices.Chunk(left, refuseBatch) {
		if err := w.Refuse(ctx, objects); err != nil {
			return err
		}
	}
	return nil
}

// ForgetResyncs clears Since of a file's copies on a rolled-back OST that are out of sync, and returns the file. The rollback may have undone
// their last resynchronisation, so Since must not make them an mdd.Witness. A copy in sync keeps Since, which clients rely on: the OST refuses
// that copy. No layout is recalled.
func (g *Files) ForgetResyncs(ctx context.Context, f fid.FID, ost layout.OSTIndex) (*File, error) {
	if file, err := g.File(f); err != nil || !clearSince(&file.Layout, ost) {
		return file, err
	}
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	file, err := g.lock(ctx, o, f, keepLayouts, &n)
	if err != nil {
		return nil, err
	}
	clearSince(&file.Layout, ost)
	putLayout(&o.Txn, &n, &file.Layout)
	return file, g.publish(o, f)
}

// clearSince is ForgetResyncs for a layout in memory. It reports whether the layout has changed.
func clearSince(l *layout.Layout, ost layout.OSTIndex) (changed bool) {
	for _, component := range l.Components {
		for i := range component.Copies {
			if c := &component.Copies[i]; c.OST == ost && c.State != layout.InSync && c.Since != 0 {
				c.Since = 0
				changed = true
			}
		}
	}
	return changed
}

// dispensable reports whether each stripe that the OST has in sync is in sync on a current OST too. One that is down
// may be outdated as well, and its copy would then overwrite this OST's if the current directory returns.
func (w *withdrawal) dispensable(l *layout.Layout, isCurrent func(layout.Stripe) bool) bool {
	current := func(c layout.Copy) bool { return c.OST != w.OST && c.State == layout.InSync && isCurrent(c.Stripe) }
	for i := range l.Components {
		component := &l.Components[i]
		for c := range component.Objects {
			if c.OST == w.OST && c.State == layout.InSync && !slices.ContainsFunc(component.CopiesOf(c.Index), current) {
				return false
			}
		}
	}
	return true
}

// markStale makes the file's copies on the OST stale if it can do without all of them, and returns the file as it is
// then.
func (w *withdrawal) markStale(ctx context.Context, file *File) (*File, error) {
	current := map[layout.Stripe]bool{}
	ask := func(object layout.Stripe) bool {
		current[object] = w.Current(ctx, object)
		return current[object]
	}
	// Before the recall, which might never end: a client may wait for the OST with the layout in use.
	if !w.dispensable(&file.Layout, ask) {
		return file, nil
	}
	return w.files.Change(ctx, file.FID, func(file *File) error {
		if !w.dispensable(&file.Layout, func(object layout.Stripe) bool { return current[object] }) {
			return ErrUnchanged // Another copy has failed during the recall.
		}
		for _, component := range file.Layout.Components {
			for i := range component.Copies {
				if c := &component.Copies[i]; c.OST == w.OST {
					c.State = layout.Stale
				}
			}
		}
		clearSince(&file.Layout, w.OST)
		return nil
	})
}

// toRefuse lists the file's objects on the OST that a client may still read.
func (w *withdrawal) toRefuse(file *File) (objects []*wirepb.OutdatedObject) {
	for i := range file.Layout.Components {
		component := &file.Layout.Components[i]
		for c := range component.Objects {
			if c.OST != w.OST || c.State == layout.Stale {
				continue
			}
			name := &wirepb.Object{
				Group: c.Object.Group, Id: c.Object.ID, Stripe: uint32(c.Index),
				OwnerSeq: uint64(file.FID.Seq), OwnerOid: file.FID.OID,
			}
			size := uint64(extent.EOF) // for a size that is not known
			if component.Coded() {
				size = component.LengthAt(c.Index)
			} else if file.SizeValid && !file.Writers && !component.IsParity(c.Index) {
				size = component.UsedSize(c.Index, file.Size)
			}
			objects = append(objects, &wirepb.OutdatedObject{Object: name, Size: size})
		}
	}
	return objects
}
