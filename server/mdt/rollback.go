package mdt

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

const (
	// withdrawAtOnce bounds the files that are withdrawn side by side. They share commits.
	withdrawAtOnce = 64
	// refuseBatch bounds the objects of one call of Rollback.Refuse.
	refuseBatch = 1024
)

// withdrawal is one run of Healing.Withdraw.
type withdrawal struct {
	osp.Rollback
	files *Healing
	// stale and refused count files.
	stale, refused atomic.Int64

	mu    sync.Mutex
	moved []fid.FID // files that have gained an object on the OST during the scan; guarded by mu
}

// Withdraw takes out of use each object of an outdated OST whose file may have changed since the OST's baseline. A copy becomes stale if
// another one is in sync, and the OST refuses the others. It returns the number of files of each kind, when all is on disk.
// It reads all inodes, and may be repeated.
func (g *Healing) Withdraw(ctx context.Context, r osp.Rollback) (stale, refused int64, err error) {
	w := &withdrawal{Rollback: r, files: g}
	// A swap or a split can hand an object to a file that the scan has passed.
	remove := g.watchers.add(&layoutWatcher{fn: w.noteMove})
	defer remove()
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
	return w.stale.Load(), w.refused.Load(), g.h.dev.WaitCommitted(ctx, g.h.dev.Last())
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
	err := newInodeScan(w.files.h.dev, w.files.h.tables, fid.FID{}).each(ctx, func(n *record.Inode) bool {
		if n.IsFile() && w.mayHaveChanged(n) && l.Decode(n.Layout) == nil && w.uses(&l) {
			f := n.FID
			all.Go(func() error { return w.withdraw(ctx, f) })
		}
		return true
	})
	return errors.Join(all.Wait(), err)
}

func (w *withdrawal) mayHaveChanged(n *record.Inode) bool {
	beingWritten := !n.SizeValid || layout.IsUnsettled(n.Layout) || w.files.hasWriters(n.FID)
	return beingWritten || w.Baseline == 0 || n.Content.Transno > w.Baseline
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
	file, needed, err := w.failCopies(ctx, f)
	// A client that needs the OST for this file waits for it with the layout in use, so a recall would never end.
	if err == nil && !needed {
		w.stale.Add(1)
		_, err = w.files.Change(ctx, f, staleFailed)
	}
	if errors.Is(err, ErrGone) || mdd.IsDamaged(err) {
		return nil
	}
	if err != nil || !needed {
		return err
	}
	w.refused.Add(1)
	for objects := range slices.Chunk(w.readable(file), refuseBatch) {
		if err := w.Refuse(ctx, objects); err != nil {
			return err
		}
	}
	return nil
}

// failCopies marks the file's copies on the OST as failed, without a recall. needed says that some stripe has no other copy in sync.
func (w *withdrawal) failCopies(ctx context.Context, f fid.FID) (file *HealFile, needed bool, err error) {
	g := w.files
	o := g.begin()
	defer g.end(o)
	if file, err = g.lock(ctx, o, f, false); err != nil {
		return nil, false, err
	}
	l, changed := &file.Layout, false
	for _, object := range slices.Collect(l.Objects) {
		if object.OST != w.OST || object.State == layout.Failed || object.State == layout.Stale {
			continue
		}
		component, c := l.FindCopy(object.Stripe)
		if c == nil || !component.Covers(c.Index, c.Stripe, l.Gen) {
			needed = true
			continue
		}
		c.State = layout.Failed
		component.Arrange()
		changed = true
	}
	if !changed {
		return file, needed, nil
	}
	l.Change()
	g.putLayout(o, l)
	return file, needed, g.publish(o, f)
}

// readable lists the file's objects on the OST that a client may still read.
func (w *withdrawal) readable(file *HealFile) (objects []*wirepb.OutdatedObject) {
	for i := range file.Layout.Components {
		component := &file.Layout.Components[i]
		for c := range component.Objects {
			if c.OST != w.OST || c.State == layout.Stale {
				continue
			}
			name := &wirepb.Object{
				Group: c.Object.Group, Id: c.Object.ID, OwnerSeq: uint64(file.FID.Seq), OwnerOid: file.FID.OID, Stripe: uint32(c.Index),
			}
			size := uint64(extent.EOF) // for a size that is not known
			if file.SizeValid && !file.Writers {
				size = component.ObjectSize(c.Index, file.Size)
			}
			objects = append(objects, &wirepb.OutdatedObject{Object: name, Size: size})
		}
	}
	return objects
}
