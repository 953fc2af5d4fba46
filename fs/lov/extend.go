package lov

import (
	"context"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
)

// This file requests the next component's objects before a sequential writer reaches them.
//
// Other calls wait for a change of the layout, because another client may write the new objects as soon as they exist. A write at an offset
// needs to know nothing of those objects, and goes on meanwhile.

const (
	// extendLead is how far before the end of its component a writer is when the next objects are requested.
	extendLead = 2 << 20
	// extendFrom is the least end of a component for which that is done. In a shorter one, too many files would end within extendLead.
	extendFrom = 8 * extendLead
)

// useForWrite is use for a write at an offset.
func (f *File) useForWrite(ctx context.Context, e extent.Extent) (*view, error) {
	v := f.view.Load()
	if v.whole || v.layout.Missing(e) == 0 {
		return f.useBesideExtension(ctx, e)
	}
	if e.Start >= v.prefixEnd { // The write has to wait for that flush, and for the objects: both requests travel at once.
		_ = v.flushPrefix(ctx, flushBackground) // It does not wait, so it cannot fail.
	}
	return f.use(ctx, e, extent.Extent{})
}

// useBesideExtension is use, but does not wait for the request of extendAhead if e has its objects.
func (f *File) useBesideExtension(ctx context.Context, e extent.Extent) (*view, error) {
	l := &f.follow
	if !l.extending.Load() {
		return f.use(ctx, e, extent.Extent{})
	}
	if err := f.awaitPostponed(ctx, extent.Extent{End: extent.EOF}, extent.Extent{}); err != nil {
		return nil, err
	}
	l.mu.Lock()
	v := f.view.Load()
	joins := l.extending.Load() && l.sure && !v.whole && v.missing.Load() == 0 && v.layout.Missing(e) == 0
	if joins {
		l.users++
	}
	l.mu.Unlock()
	if !joins {
		return f.use(ctx, e, extent.Extent{})
	}
	return v, nil
}

// nextComponent returns the first byte of the component whose objects are due after a write of e, and false if none are.
// A mirrored file asks for none, since its writes have to know the layout's newest generation.
func (v *view) nextComponent(e extent.Extent) (start uint64, due bool) {
	if v.whole || v.volatile || e.End <= extendFrom-extendLead {
		return 0, false
	}
	c := v.layout.At(e.Start)
	if c == nil || c.Extent.End < extendFrom {
		return 0, false
	}
	mark := c.Extent.End - extendLead
	if e.Start > mark || e.End <= mark {
		return 0, false
	}
	next := v.layout.At(c.Extent.End)
	return c.Extent.End, next != nil && len(next.Stripes) == 0 && next.Flags&layout.FlagExtension == 0
}

// extendAhead follows a write of e that has extended the file, and that relies on its view no more. It does not wait.
func (f *File) extendAhead(e extent.Extent) {
	v := f.view.Load()
	start, due := v.nextComponent(e)
	if !due || f.follow.from == nil {
		return
	}
	l := &f.follow
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.sure || l.changing || l.users > 0 || !l.holes.Empty() || f.view.Load() != v { // The writer then asks when it gets there.
		return
	}
	l.changing = true
	l.extending.Store(true)
	f.set.running.Go(func() {
		err := f.ask(context.Background(), extent.Extent{Start: start, End: start + 1}, nil)
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil { // The write that needs the objects meets the same error.
			l.sure = false
		}
		l.extending.Store(false)
		l.changedLocked()
	})
}

// awaitExtension waits until the request of extendAhead has ended. This client's own change recalls none of its locks, so a later File of the
// same file would not hear of the new objects.
func (f *File) awaitExtension(ctx context.Context) error {
	l := &f.follow
	if !l.extending.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.extending.Load() {
		if err := l.wake.Wait(ctx, &l.mu); err != nil {
			return err
		}
	}
	return nil
}
