package lov

import (
	"context"

	"github.com/strakefs/strake/fs/extent"
)

// Postpone runs write, which writes the mapped pages in e, in a goroutine, so that the kernel can have its reply now. Until write returns, calls on
// the file's bytes wait, and so does the recall of a lock on e. write must end with the mount. Postpone reports false, and does nothing, if
// the mount has too many such bytes.
func (f *File) Postpone(e extent.Extent, write func()) bool {
	inOrder := f.set.kernel.Postpone(f.fid, e, write)
	if inOrder == nil {
		return false
	}
	f.set.running.Go(inOrder)
	return true
}

// AwaitPostponed waits for the postponed writes into e, or until ctx ends.
func (f *File) AwaitPostponed(ctx context.Context, e extent.Extent) error {
	return f.awaitPostponed(ctx, e, extent.Extent{})
}

// AwaitMerged waits for all postponed writes, or until ctx ends.
func (f *File) AwaitMerged(ctx context.Context) error {
	return f.AwaitPostponed(ctx, extent.Extent{End: extent.EOF})
}

// awaitPostponed is AwaitPostponed while the kernel keeps the pages of held locked.
func (f *File) awaitPostponed(ctx context.Context, e, held extent.Extent) error {
	k := &f.set.kernel
	if !k.HasPostponed(f.fid) {
		return nil
	}
	if !held.Empty() {
		k.Hold(f.fid, held)
		defer k.Free(f.fid, held)
	}
	if err := k.AwaitPostponed(ctx, f.fid, e); err != nil {
		return f.fail(err)
	}
	return nil
}
