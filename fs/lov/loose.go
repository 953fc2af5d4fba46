package lov

import (
	"cmp"
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
)

// This file keeps track of loose pages: those of the kernel that lie on no object, and so under no extent lock. Pages of a
// coded stripe are loose too if they were read without a lock on it.
//
// Nothing would order a store into a loose page with another client's write, and the kernel does not report stores. So a
// page that can be stored into gets its objects before it is read. If that fails, the page is read as zeros all the same,
// and a store into it is refused when it is written back.

// useForRead is use for a read into the kernel's pages of held. mappable says that those may be stored into.
func (f *File) useForRead(ctx context.Context, held extent.Extent, mappable bool) (*view, error) {
	if mappable && !f.staysSealed(held) {
		v, err := f.use(ctx, held, held)
		if err == nil || ctx.Err() != nil {
			return v, err
		}
		f.follow.mu.Lock()
		f.follow.refusal = err
		f.follow.mu.Unlock()
	}
	return f.use(ctx, extent.Extent{}, held)
}

// instantiateForStore gives objects to mapped bytes that have none, or refuses them if their page is loose. That page may
// be written back for a drop, which whoever makes the objects is waiting for.
func (f *File) instantiateForStore(ctx context.Context, e extent.Extent) error {
	f.follow.mu.Lock()
	loose := f.follow.holes.Overlaps(e)
	refusal := f.follow.refusal
	f.follow.mu.Unlock()
	if loose {
		err := fmt.Errorf("lov: %v: a mapped page had no object when it was read: %w", f.fid, cmp.Or(refusal, error(status.IO)))
		f.WriteFailed(err) // The kernel's own record of the error can be cleared unseen.
		return err
	}
	v, err := f.hold(ctx, e, extent.Extent{})
	if err == nil {
		f.done(v)
	}
	return err
}

// hole notes that the kernel may keep pages of what e has no objects for.
// Precondition: the caller relies on v.
func (f *File) hole(v *view, e extent.Extent) {
	if v.whole || f.follow.from == nil || v.layout.Missing(e) == 0 {
		return
	}
	f.noteLoose(e)
}

// noteLoose notes that the kernel may keep pages of e without an extent lock.
// Precondition: the caller relies on a view.
func (f *File) noteLoose(e extent.Extent) {
	l := &f.follow
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.noted++; l.holes.Empty() {
		l.holes = e
		return
	}
	l.holes = extent.Extent{Start: min(l.holes.Start, e.Start), End: max(l.holes.End, e.End)}
}

// HasLoosePages reports whether the kernel may have any. Only this File knows of them: they must not be used after its Close.
func (f *File) HasLoosePages() bool {
	f.follow.mu.Lock()
	defer f.follow.mu.Unlock()
	return !f.follow.holes.Empty()
}

// DropPages drops all of the file's pages, loose or not, and waits for that until ctx ends.
func (f *File) DropPages(ctx context.Context) {
	f.set.kernel.Drop(ctx, f.fid, []extent.Extent{{End: extent.EOF}})
}

// DropLoosePages drops those that lie on no object, and waits for that until ctx ends.
func (f *File) DropLoosePages(ctx context.Context) error {
	f.follow.mu.Lock()
	defer f.follow.mu.Unlock()
	return f.dropLocked(ctx, true)
}

// dropLocked drops the kernel's pages of what holes covers, only those without objects if asked, and gives l.mu up meanwhile. Those that a
// waiting call keeps locked are left out: a READ's are not valid yet, and a WRITE's are written when the layout is known.
func (f *File) dropLocked(ctx context.Context, only bool) error {
	l := &f.follow
	e, noted := l.holes, l.noted // They stay noted meanwhile: nobody is to have objects made before they are gone.
	if e.Empty() {
		return nil
	}
	list := []extent.Extent{e}
	if only {
		list = list[:0]
		for v, i := f.view.Load(), 0; i < len(v.layout.Components); i++ {
			if c := &v.layout.Components[i]; (c.Coded() || len(c.Stripes) == 0 && c.Pattern != layout.OnMDT) && c.Extent.Overlaps(e) {
				list = append(list, c.Extent.Intersect(e))
			}
		}
	}
	l.mu.Unlock()
	f.set.kernel.Drop(ctx, f.fid, list)
	l.mu.Lock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if l.noted == noted && l.holes == e {
		l.holes = extent.Extent{}
	}
	return nil
}
