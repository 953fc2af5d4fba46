package lov

import (
	"context"

	"github.com/strakefs/strake/fs/extent"
)

// Unwritten reports whether the file has accepted bytes that no server has acknowledged yet. It does not wait.
func (f *File) Unwritten() bool {
	if f.stash.busy.Load() { // First: stashed pages become dirty data before the stash is empty.
		return true
	}
	head := f.view.Load().head
	return head != nil && head.Dirty() || f.Dirty() > 0
}

// WriteBack sends all dirty data of the file, to the OSTs and the MDT in parallel, and waits for the replies. Unlike Flush it leaves a delayed error
// for TakeError. Its own error says that ctx has ended or that a target is away for longer than the mount allows; nothing is lost by that.
// Precondition: the caller is the goroutine that serves ctx, and holds no mutex.
func (f *File) WriteBack(ctx context.Context) error {
	if err := f.AwaitMerged(ctx); err != nil {
		return err
	}
	v, all := f.view.Load(), extent.Extent{End: extent.EOF}
	for i, o := range v.objects {
		if v.usable(i) {
			o.Start(all)
		}
	}
	if err := v.writeBackHead(ctx); err != nil {
		return err
	}
	for i, o := range v.objects {
		if !v.usable(i) {
			continue // Nothing was written to an OST that this mount does not know.
		}
		if err := o.AwaitKilled(ctx); err != nil {
			return err
		}
		if err := o.Flush(ctx, all); err != nil {
			return err
		}
	}
	return nil
}

// writeBackHead flushes the DoM component if it is dirty. Writes other than mapped ones call it before they cache bytes behind that component: objects are written back as
// soon as an RPC is full, and a client that died then would leave a file that begins with zeros. Holding back the objects' RPCs instead would make the
// return of an OST's lock depend on the MDT.
// Precondition: as for WriteBack.
func (v *view) writeBackHead(ctx context.Context) error {
	if v.head == nil || !v.head.Dirty() {
		return nil
	}
	return v.head.FlushInline(ctx)
}
