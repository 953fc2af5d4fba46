package lov

import (
	"context"

	"github.com/strakefs/strake/fs/extent"
)

// Unwritten reports whether the file has accepted bytes that no server has acknowledged yet. It does not wait.
func (f *File) Unwritten() bool {
	// In this order: postponed pages become dirty before they leave their table.
	if f.set.kernel.HasPostponed(f.fid) {
		return true
	}
	v := f.view.Load()
	for i := range v.objects {
		if v.objects[i].object.dirty() {
			return true
		}
	}
	return f.failover.deciding.Load() > 0 || f.failover.recalling.Load() > 0
}

// WriteBack sends all dirty data of the file, to the OSTs and the MDT in parallel, and waits for the replies. Unlike Flush it leaves a delayed error
// for TakeError. Its own error says that ctx has ended or that a target is away for longer than the mount allows; nothing is lost by that.
// Precondition: the caller is the goroutine that serves ctx, and holds no mutex.
func (f *File) WriteBack(ctx context.Context) error {
	if err := f.AwaitMerged(ctx); err != nil {
		return err
	}
	v := f.view.Load()
	v.startStripes()
	if err := v.flushPrefix(ctx, flushInline); err != nil {
		return err
	}
	if err := v.flushAll(ctx); err != nil {
		return err
	}
	return f.awaitRecall(ctx, extent.Extent{})
}

// StartWriteBack begins to send the dirty data of the file's stripes. It does not wait.
func (f *File) StartWriteBack() { f.view.Load().startStripes() }
