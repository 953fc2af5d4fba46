package lov

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// Codes is the MDT as a file with an erasure code needs it.
type Codes interface {
	// Thaw returns when no component that overlaps e is sealed, or ctx ends. Its errors include the kinds NoSpace and Quota.
	Thaw(ctx context.Context, f fid.FID, e extent.Extent) error
	// Cut is Thaw before a truncate to a size. The components behind the size may lose their objects instead.
	Cut(ctx context.Context, f fid.FID, size uint64) error
	// Leased reports whether the MDT is still bound to recall the file's layout before it changes that. It does not wait.
	Leased(f fid.FID) bool
}

// SetCodes lets the set's files have erasure codes. Precondition: no file is open.
func (s *Set) SetCodes(c Codes) { s.codes = c }

// unwritable reports whether e touches a component that has no objects, or is sealed.
func (v *view) unwritable(e extent.Extent) bool { return v.layout.Missing(e) != 0 || v.sealed(e) }

func (v *view) sealed(e extent.Extent) bool { return v.hasSeal && v.layout.Sealed(e) != 0 }

// relyUnsealed is rely for a view in which nothing of need is sealed. The call has neither a lock nor the view while it waits for a thaw, so
// the rest of the file stays usable.
func (f *File) relyUnsealed(ctx context.Context, need, held extent.Extent) (*view, error) {
	for {
		v, err := f.rely(ctx, need, held)
		if err != nil || !v.sealed(need) {
			return v, err
		}
		f.done(v)
		if err := f.awaitThaw(held, func() error { return f.set.codes.Thaw(ctx, f.fid, need) }); err != nil {
			return nil, err
		}
	}
}

func (f *File) awaitThaw(held extent.Extent, thaw func() error) error {
	if !held.Empty() {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
	}
	err := thaw()
	if kind := status.Of(err); kind != status.NoSpace && kind != status.Quota && kind != status.IO {
		f.Doubt() // Even an interrupted request may have changed the layout.
		return err
	}
	f.follow.thawRefused.Store(new(time.Now()))
	return err
}

// thawRefusalLasts is how long reads ask for no thaw after one has failed. Each attempt may change the layout, so that other reads begin again.
const thawRefusalLasts = 5 * time.Second

// staysSealed reports whether a read of e should do without a thaw.
func (f *File) staysSealed(e extent.Extent) bool {
	at := f.follow.thawRefused.Load()
	return at != nil && time.Since(*at) < thawRefusalLasts && f.view.Load().sealed(e)
}

// useUnsealed is use for a call that changes more than it needs objects for.
func (f *File) useUnsealed(ctx context.Context, need, changed extent.Extent, thaw func() error) (*view, error) {
	for {
		v, err := f.use(ctx, need, extent.Extent{})
		if err != nil || !v.sealed(changed) {
			return v, err
		}
		f.done(v)
		if err := f.awaitThaw(extent.Extent{}, thaw); err != nil {
			return nil, f.fail(err)
		}
	}
}

// HasSeal reports whether a component was sealed in the last layout that this client has seen.
func (f *File) HasSeal() bool { return f.view.Load().hasSeal }

// ThawEnd waits for the thaw of the component in which a truncate to size would end the file.
func (f *File) ThawEnd(ctx context.Context, size uint64) error {
	last := lastByte(size)
	v, err := f.useUnsealed(ctx, extent.Extent{}, last, func() error { return f.set.codes.Thaw(ctx, f.fid, last) })
	if err == nil {
		f.done(v)
	}
	return err
}

// useForTruncate is use for a truncate, which changes all from the last byte of the new size on.
func (f *File) useForTruncate(ctx context.Context, size uint64) (*view, error) {
	return f.useUnsealed(ctx, lastByte(size), extent.Extent{Start: size, End: extent.EOF}, func() error {
		f.Unsure() // The file is about to be shorter than this client knows.
		return f.set.codes.Cut(ctx, f.fid, size)
	})
}

// useForFallocate is use for a fallocate of e. A punch thaws, but makes no objects: there is nothing to punch where none are.
func (f *File) useForFallocate(ctx context.Context, mode uint32, e extent.Extent) (*view, error) {
	if mode&PunchHole == 0 {
		return f.use(ctx, e, extent.Extent{})
	}
	return f.useUnsealed(ctx, extent.Extent{}, e, func() error { return f.set.codes.Thaw(ctx, f.fid, e) })
}
