package lov

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/internal/handover"
)

// This file writes loose pages that a mapping has stored into.
//
// Their WRITEs cannot wait for objects: whoever has these made drops all loose pages first, the kernel writes the dirty ones back for that, and it has
// only so many requests under way. So they are stashed and answered, and a goroutine writes them. No lock has kept other clients from storing into
// the same page. But it was all zeros when it was read, so what is not zero is this client's, and only that is written.
//
// Invariant: while pages are stashed, calls on the file's bytes wait. So no further page becomes loose, and the stash is bounded by those that were.

// mergeBytes is how much is merged at once: it lies in one stripe of any layout.
const mergeBytes = 64 << 10

// stash is a file's pages that wait for objects.
type stash struct {
	// busy says that over is not nil, unwanted that the file was unlinked and closed since. Both change under mu.
	busy, unwanted atomic.Bool

	mu    sync.Mutex
	pages map[uint64][]byte // by offset; the last one of a file may be short. guarded by mu
	last  writing           // says how they are written. guarded by mu
	over  chan struct{}     // closed when all are written; nil while there are none. guarded by mu
}

// stow stashes the page that begins b, at off, in place of an older one, and returns its length.
func (f *File) stow(w *writing, b []byte, off uint64) int {
	s := &f.stash
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over == nil {
		s.over = make(chan struct{})
		s.busy.Store(true)
		f.set.running.Go(func() { f.unstash(off) })
	}
	if s.pages == nil {
		s.pages = map[uint64][]byte{}
	}
	b = b[:min(uint64(len(b)), pageSize-off%pageSize)]
	s.pages[off], s.last = bytes.Clone(b), writing{mtime: w.mtime, exempt: w.exempt, who: w.who}
	return len(b)
}

// discard gives up what is stashed now.
func (s *stash) discard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unwanted.Store(s.over != nil)
}

// AwaitMerged waits until the loose and the postponed pages that the kernel has written back are dirty data like any other, or ctx ends.
func (f *File) AwaitMerged(ctx context.Context) error { return f.awaitStash(ctx, extent.Extent{}) }

// awaitStash waits until nothing is postponed or stashed, or ctx ends. held is what the kernel keeps locked meanwhile.
func (f *File) awaitStash(ctx context.Context, held extent.Extent) error {
	// First: a postponed write may end in the stash.
	if err := f.awaitPostponed(ctx, extent.Extent{End: extent.EOF}, held); err != nil {
		return err
	}
	s := &f.stash
	if !s.busy.Load() {
		return nil
	}
	s.mu.Lock()
	over := s.over
	s.mu.Unlock()
	if over == nil {
		return nil
	}
	if !held.Empty() {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
	}
	if err := handover.Await(ctx, over); err != nil {
		return f.fail(err)
	}
	return nil
}

// unstash writes what is stashed, the page at first among it. A failure is a delayed error. It ends with the mount at the latest.
func (f *File) unstash(first uint64) {
	ctx, s := context.Background(), &f.stash
	// When one page has its object all loose ones have been dropped, and the stash has the last state of each.
	v, err := f.hold(ctx, extent.Extent{Start: first, End: first + 1}, extent.Extent{})
	if err == nil {
		f.done(v)
	}
	for {
		if err != nil && !s.unwanted.Load() {
			f.WriteFailed(err)
		}
		s.mu.Lock()
		pages, w := s.pages, s.last
		if s.pages = nil; pages == nil {
			close(s.over)
			s.over = nil
			s.busy.Store(false)
			s.unwanted.Store(false)
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		for places := slices.Sorted(maps.Keys(pages)); err == nil && len(places) > 0 && !s.unwanted.Load(); {
			off, run := places[0], pages[places[0]]
			for places = places[1:]; len(places) > 0 && places[0] == off+uint64(len(run)) && places[0]%mergeBytes != 0; places = places[1:] {
				run = append(run, pages[places[0]]...)
			}
			var avoid avoided
			for again := true; again; again = w.v != nil && (avoid.retries(err) || w.v.finish(ctx, err, extent.Extent{})) {
				err = f.merge(ctx, &w, run, off, avoid)
			}
		}
	}
}

// merge writes the bytes of b that are not zero at off, with the layout as it is: w.v, nil where that is not known.
// Precondition: b passes no multiple of mergeBytes.
func (f *File) merge(ctx context.Context, w *writing, b []byte, off uint64, avoid avoided) (err error) {
	if w.v, err = f.hold(ctx, extent.Extent{Start: off, End: off + uint64(len(b))}, extent.Extent{}); err != nil {
		return err
	}
	defer f.done(w.v)
	if err := w.v.ready(); err != nil {
		return err
	}
	c, ok := w.v.chunk(off, uint64(len(b)))
	if !ok {
		return w.v.stopped(off)
	}
	p := w.v.takePins()
	defer p.give()
	p.cover(extent.Extent{Start: off, End: off + c.Len})
	p.avoid(avoid)
	if err := p.lock(ctx, askWrite, extent.Extent{}); err != nil {
		return err
	}
	sp := &p.list[0]
	if err := f.enter(ctx, w.v); err != nil {
		return err
	}
	defer f.gate.leave()
	n, err := w.v.within(ctx, off, uint64(len(b)), nil) // Another client's truncate drops no loose page.
	if err != nil || n == 0 {
		return err
	}
	b, c.Len = b[:n], n
	merged := make([]byte, n)
	if _, err := sp.object.read(ctx, sp, merged, c.ObjectOffset, false); err != nil {
		return err
	}
	for i, stored := range b {
		if stored != 0 {
			merged[i] = stored
		}
	}
	if err := w.stands(); err != nil {
		return err
	}
	_, err = sp.object.write(ctx, sp, *w, c, merged)
	return err
}
