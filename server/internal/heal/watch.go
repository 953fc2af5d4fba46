package heal

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Scan calls fn for each file with objects that follows after, in order of FID, until fn returns false. Only Attr and
// Layout are set, and are valid during the call. fn may wait, and may call Files; what it is given may then be
// outdated. Damaged inodes are passed over.
func (g *Files) Scan(ctx context.Context, after fid.FID, fn func(*File) bool) error {
	return eachFile(ctx, g.ops.NS.ScanInodes(after), fn)
}

func eachFile(ctx context.Context, scan *mdd.InodeScan, fn func(*File) bool) error {
	var file File
	return scan.Each(ctx, func(n *record.Inode) bool {
		file.Attr = n.Attr
		return file.Layout.Decode(n.Layout) != nil || !file.Layout.HasObjects() || fn(&file)
	})
}

// Watch keeps a count over all layouts exact. It scans the inodes, calls fn(f, nil, layout) for each file with objects,
// and returns. From the moment that the scan has passed a FID until ctx ends, it also calls fn for each change of that
// file's layout. was is nil if the file had no objects or is new, and now is nil if it has none or is gone. So whoever
// subtracts was and adds now needs no second scan. Only an inode that becomes unreadable is not subtracted.
//
// Calls of fn do not overlap, and the layouts are valid during the call. It runs within creates and unlinks: it must be
// quick, and must not call Files. Watch may be called during recovery. After an error fn is not called any more.
func (g *Files) Watch(ctx context.Context, fn func(f fid.FID, was, now *layout.Layout)) error {
	return g.watch(ctx, g.ops.NS.ScanInodes(fid.FID{}), fn)
}

func (g *Files) watch(ctx context.Context, scan *mdd.InodeScan, fn func(f fid.FID, was, now *layout.Layout)) (err error) {
	w := &layoutWatcher{fn: fn, unseen: scan.From}
	remove := g.watchers.add(w)
	context.AfterFunc(ctx, remove)
	var inodes []record.Inode
	for scan.From != nil && err == nil {
		// Changes of layouts wait for the lock, so the pages are read from the disk before it. An error comes again.
		ahead := *scan
		inodes, _ = ahead.Next(inodes)
		g.watchers.mu.Lock()
		inodes, err = scan.Next(inodes)
		for i := range inodes {
			w.tell(inodes[i].FID, nil, inodes[i].Layout)
		}
		w.unseen = scan.From
		g.watchers.mu.Unlock()
		err = cmp.Or(err, ctx.Err())
	}
	if err != nil {
		remove()
	}
	return err
}

// WatchChanges is Watch without the scan: it calls fn for each change of a layout from now until stop is called.
func (g *Files) WatchChanges(fn func(f fid.FID, was, now *layout.Layout)) (stop func()) {
	return g.watchers.add(&layoutWatcher{fn: fn})
}

// layoutWatchers are told of changes of layouts.
type layoutWatchers struct {
	// mu is held shared from before a change is published until it is told, so that a watcher's scan sees exactly the
	// changes that were told.
	mu   sync.RWMutex
	list []*layoutWatcher // guarded by mu
}

type layoutWatcher struct {
	// A watcher has fn and scans the inodes, or has a counter and scans the shapes.
	fn      func(f fid.FID, was, now *layout.Layout)
	counter Counter
	// unseen is the first key that the watcher's scan has yet to read, nil for none. guarded by layoutWatchers.mu
	unseen []byte

	mu       sync.Mutex
	was, now layout.Layout // guarded by mu
	shaper   record.Shaper // guarded by mu
}

func (s *layoutWatchers) add(w *layoutWatcher) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, w)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.list = slices.DeleteFunc(s.list, func(x *layoutWatcher) bool { return x == w })
	}
}

func (w *layoutWatcher) tell(f fid.FID, before, after []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if was, now := withObjects(&w.was, before), withObjects(&w.now, after); was != nil || now != nil {
		w.fn(f, was, now)
	}
}

// withObjects decodes a layout into l, and returns l if it has objects.
func withObjects(l *layout.Layout, encoded []byte) *layout.Layout {
	if l.Decode(encoded) != nil || !l.HasObjects() {
		return nil
	}
	return l
}

// layoutObserver implements mdd.LayoutObserver.
type layoutObserver struct{ g *Files }

func (b layoutObserver) BeforePublish(changes []mdd.LayoutChange) {
	// The period starts before the healer can find the file write-pending, or it would need verification. What a
	// replay's first run began, this start has not seen.
	for i := range changes {
		if c := &changes[i]; layout.IsUnsettled(c.New) && !layout.IsUnsettled(c.Old) && !c.Replay {
			b.g.periods.start(c.FID)
		}
	}
	b.g.watchers.mu.RLock()
}

func (b layoutObserver) AfterPublish(changes []mdd.LayoutChange) {
	g := b.g
	defer g.watchers.mu.RUnlock()
	for i := range changes {
		c := &changes[i]
		for _, w := range g.watchers.list {
			if w.counter != nil {
				w.count(c.Old, c.New)
				continue
			}
			var key [fid.KeySize]byte
			if w.unseen == nil || bytes.Compare(c.FID.AppendKey(key[:0]), w.unseen) < 0 {
				w.tell(c.FID, c.Old, c.New)
			}
		}
		if layout.IsMirrored(c.Old) && !layout.IsUnsettled(c.New) && (!c.Queued || layout.IsUnsettled(c.Old)) {
			g.periods.end(c.FID, Token{})
		}
		if layout.IsMirrored(c.Old) {
			g.reserved.trim(c.FID, c.New)
		}
		if c.Queued {
			g.Wake(c.FID, false)
		}
	}
}
