package heal

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// BuildIndex is mdd.Index.Build if the format allows an index, and else does nothing. Precondition: no other call of it runs.
func (g *Files) BuildIndex(ctx context.Context) error {
	if g.ops.NS.Index.Complete() || g.o.Format() < mdd.FormatIndex {
		return nil
	}
	return g.ops.NS.Index.Build(ctx)
}

// ScanOSTs is Scan for the files with an object on one of the OSTs. fn may be given others too: all, while the index is not complete.
func (g *Files) ScanOSTs(ctx context.Context, osts []layout.OSTIndex, fn func(*File) bool) error {
	if len(osts) == 0 {
		return nil
	}
	return eachFile(ctx, g.ops.NS.ScanUsers(osts, fid.FID{}), fn)
}

// WatchOSTs is Watch for a caller that counts only the objects on some OSTs. It scans the files that ScanOSTs does.
func (g *Files) WatchOSTs(ctx context.Context, osts []layout.OSTIndex, fn func(f fid.FID, was, now *layout.Layout)) error {
	return g.watch(ctx, g.ops.NS.ScanUsers(osts, fid.FID{}), fn)
}

// Counter counts files by their layouts, of which it may use only what a shape has (record.DecodeShape).
type Counter interface {
	// Change says that so many files have the layout now in place of was. Either may be nil. The rules for the callback of Watch apply.
	Change(was, now *layout.Layout, files int64)
}

// Count tells a Counter of all files with objects, returns, and keeps it exact until ctx ends. With a complete index it reads no inode.
// Otherwise it calls newCounter a second time, forgets the first Counter, and reads them all.
func (g *Files) Count(ctx context.Context, newCounter func() Counter) error {
	err := g.countShapes(ctx, newCounter())
	if !errors.Is(err, mdd.ErrNoIndex) {
		return err
	}
	c := newCounter()
	return g.Watch(ctx, func(_ fid.FID, was, now *layout.Layout) { c.Change(was, now, 1) })
}

func (g *Files) countShapes(ctx context.Context, c Counter) (err error) {
	index := g.ops.NS.Index
	from := []byte(mdd.FirstShape)
	w := &layoutWatcher{counter: c, unseen: from}
	remove := g.watchers.add(w)
	for from != nil && err == nil {
		// Changes of layouts wait for the lock, so the pages are read from the disk before it. An error comes again.
		_, _ = index.ReadShapes(from, func(*layout.Layout, int64) {})
		g.watchers.mu.Lock()
		from, err = index.ReadShapes(from, func(l *layout.Layout, files int64) { c.Change(nil, l, files) })
		w.unseen = from
		g.watchers.mu.Unlock()
		err = cmp.Or(err, ctx.Err())
	}
	if err != nil {
		remove()
		return err
	}
	context.AfterFunc(ctx, remove)
	return nil
}

// count tells the counter of the part of a change that its scan will not find in the stored counts.
func (w *layoutWatcher) count(before, after []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.ifScannedLocked(withObjects(&w.was, before))
	now := w.ifScannedLocked(withObjects(&w.now, after))
	if was != nil || now != nil {
		w.counter.Change(was, now, 1)
	}
}

// ifScannedLocked returns l if the scan has passed its shape, and else nil.
func (w *layoutWatcher) ifScannedLocked(l *layout.Layout) *layout.Layout {
	if l == nil || w.unseen == nil {
		return l
	}
	if key := record.KeyOfShape(w.shaper.Of(l)); bytes.Compare(key[:], w.unseen) < 0 {
		return l
	}
	return nil
}
