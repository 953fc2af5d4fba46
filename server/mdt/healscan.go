package mdt

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// sliceInodes is how many inodes a scan reads at a time. Changes of layouts wait meanwhile if the scan is a watcher's.
const sliceInodes = 512

// inodeScan reads all inodes in slices, and holds nothing of the database in between.
type inodeScan struct {
	kv    store.KV
	table store.Table
	e     *env.Env
	// from is the first key that has not been read, nil at the end.
	from []byte
	// damage is the first error of a record that was passed over.
	damage error
}

func newInodeScan(kv store.KV, t Tables, after fid.FID) *inodeScan {
	return &inodeScan{kv: kv, table: t.Inode, e: env.New(), from: keyAfter(after)}
}

// next returns the next slice of inodes, which is valid until the next call.
func (s *inodeScan) next(inodes []record.Inode) ([]record.Inode, error) {
	s.e.Reset()
	keys := store.Range{Table: s.table, From: s.from}
	inodes, s.from = inodes[:0], nil
	err := store.ScanReadable(s.kv, s.e, keys, func(key, value []byte) bool {
		if len(inodes) == sliceInodes {
			s.from = bytes.Clone(key)
			return false
		}
		var n record.Inode
		if err := n.DecodeRecord(key, s.e.Copy(value)); err != nil {
			s.damage = cmp.Or(s.damage, err)
		} else {
			inodes = append(inodes, n)
		}
		return true
	}, func(d *store.Damage) bool {
		s.damage = cmp.Or(s.damage, error(d))
		return true
	})
	return inodes, err
}

// each calls fn, which may wait, for the remaining inodes until it returns false.
func (s *inodeScan) each(ctx context.Context, fn func(*record.Inode) bool) (err error) {
	var inodes []record.Inode
	for s.from != nil && ctx.Err() == nil {
		if inodes, err = s.next(inodes); err != nil {
			return err
		}
		for i := range inodes {
			if !fn(&inodes[i]) {
				return nil
			}
		}
	}
	return ctx.Err()
}

// Scan calls fn for each file with objects that follows after, in order of FID, until fn returns false. Only Attr and Layout are set, and are
// valid during the call. fn may wait, and may call Healing; what it is given may then be outdated. Damaged inodes are passed over.
func (g *Healing) Scan(ctx context.Context, after fid.FID, fn func(*HealFile) bool) error {
	var file HealFile
	return newInodeScan(g.h.dev, g.h.tables, after).each(ctx, func(n *record.Inode) bool {
		file.Attr = n.Attr
		return file.Layout.Decode(n.Layout) != nil || !file.Layout.HasObjects() || fn(&file)
	})
}

// Watch keeps a count over all layouts exact. It scans the inodes, calls fn(f, nil, layout) for each file with objects, and returns. From the
// moment that the scan has passed a FID until ctx ends, it also calls fn for each change of that file's layout. was is nil if the file had no
// objects or is new, and now is nil if it has none or is gone. So whoever subtracts was and adds now needs no second scan. Only an inode that
// becomes unreadable is not subtracted.
//
// Calls of fn do not overlap, and the layouts are valid during the call. It runs within creates and unlinks: it must be quick, and must not
// call Healing. Watch may be called during recovery. After an error fn is not called any more.
func (g *Healing) Watch(ctx context.Context, fn func(f fid.FID, was, now *layout.Layout)) (err error) {
	scan := newInodeScan(g.h.dev, g.h.tables, fid.FID{})
	w := &layoutWatcher{fn: fn, unseen: scan.from}
	remove := g.watchers.add(w)
	context.AfterFunc(ctx, remove)
	var inodes []record.Inode
	for scan.from != nil && err == nil {
		ahead := *scan
		inodes, _ = ahead.next(inodes) // Reads the pages from the disk while nobody waits. An error comes again.
		g.watchers.mu.Lock()
		inodes, err = scan.next(inodes)
		for i := range inodes {
			w.tell(inodes[i].FID, nil, inodes[i].Layout)
		}
		w.unseen = scan.from
		g.watchers.mu.Unlock()
		err = cmp.Or(err, ctx.Err())
	}
	if err != nil {
		remove()
	}
	return err
}

// layoutWatchers are told of changes of layouts.
type layoutWatchers struct {
	// mu is held shared from before a change is published until it is told, so that a watcher's scan sees exactly the changes that were told.
	mu   sync.RWMutex
	list []*layoutWatcher // guarded by mu
}

type layoutWatcher struct {
	fn func(f fid.FID, was, now *layout.Layout)
	// unseen is the first key that the watcher's scan has yet to read, nil for none. guarded by layoutWatchers.mu
	unseen []byte

	mu       sync.Mutex
	was, now layout.Layout // guarded by mu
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
type layoutObserver struct{ g *Healing }

func (b layoutObserver) BeforePublish(changes []mdd.LayoutChange) {
	for i := range changes { // Before the healer can find the file unsettled. What a replay's first run began, this start has not seen.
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
			var key [fid.KeySize]byte
			if w.unseen == nil || bytes.Compare(c.FID.AppendKey(key[:0]), w.unseen) < 0 {
				w.tell(c.FID, c.Old, c.New)
			}
		}
		if layout.IsMirrored(c.Old) && !layout.IsUnsettled(c.New) && (!c.Queued || layout.IsUnsettled(c.Old)) {
			g.periods.end(c.FID, HealToken{})
		}
		if layout.IsMirrored(c.Old) {
			g.reserved.trim(c.FID, c.New)
		}
		if c.Queued {
			g.wake(c.FID, false)
		}
	}
}
