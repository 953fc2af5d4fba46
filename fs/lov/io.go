package lov

import (
	"cmp"
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// chunk gives the chunk that [off, off+n) is part of, and false when there is none or several. It does not allocate.
func (v *view) chunk(off, n uint64) (layout.Chunk, bool) {
	c := v.layout.At(off)
	if c == nil || len(c.Stripes) == 0 || off+n > c.Extent.End || len(c.Stripes) > 1 && off%c.StripeSize+n > c.StripeSize {
		return layout.Chunk{}, false
	}
	s, at := c.Locate(off)
	return layout.Chunk{Component: c, Stripe: s, FileOffset: off, ObjectOffset: at, Len: n}, true
}

// singleChunk is chunk for a call that can take the fast path, and returns the chunk's slot. That is nil for other calls.
func (v *view) singleChunk(off, n uint64) (layout.Chunk, *slot) {
	c, ok := v.chunk(off, n)
	if !ok {
		return c, nil
	}
	sl := v.slot(c.Component, c.Stripe)
	if sl.single == nil {
		return c, nil
	}
	return c, sl
}

// part is one chunk of a call and what became of it.
type part struct {
	layout.Chunk
	b   []byte
	n   int
	err error
}

// parts splits b at off into chunks. What no initialised component covers is left out: left is where it starts.
func (v *view) parts(b []byte, off uint64) (list []part, left int) {
	n := v.chunks(off, len(b), func(c layout.Chunk) bool {
		at := c.FileOffset - off
		list = append(list, part{Chunk: c, b: b[at : at+c.Len]})
		return true
	})
	return list, int(n)
}

// stopped says why a write could not go on at a byte: no object holds it.
func (v *view) stopped(off uint64) error {
	c := v.layout.At(off)
	if len(v.layout.Components) > 0 && (c == nil || len(c.Stripes) != 0) {
		return v.f.fail(status.FileTooBig)
	}
	return status.Errorf(status.Invalid, "lov: %v: no object is there to write to", v.f.fid)
}

func (f *File) changed(mtime attr.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mtime = f.mtime.Later(mtime)
}

// Flush sends all dirty data of the file and waits until it is answered. It returns the delayed error of these and
// earlier writes, once; ctx ending is kind Interrupted, and nothing is lost by it.
func (f *File) Flush(ctx context.Context) error {
	if err := f.view.Load().flushPrefix(ctx, flushWait); err != nil {
		return err
	}
	return f.FlushButCargo(ctx)
}

// FlushButCargo is Flush before the report of a close, which takes the Cargo along.
func (f *File) FlushButCargo(ctx context.Context) error {
	if err := f.AwaitMerged(ctx); err != nil {
		return err
	}
	if err := f.view.Load().publish(ctx); err != nil {
		return err
	}
	if err := f.awaitExtension(ctx); err != nil {
		return err
	}
	return f.TakeError()
}

// publish makes other clients see what this client has written, but for data that the report of a close can carry.
func (v *view) publish(ctx context.Context) error {
	if err := v.ready(); err != nil {
		return err
	}
	if err := v.awaitKilled(ctx); err != nil {
		return err
	}
	return v.flushObjects(ctx, flushVisible)
}

// SettleBlocks asks the OSTs for the blocks of objects that this client does not know, if the file's are not known without. An error
// leaves Usage not Sure. So does a volatile view whose layout was recalled, since its objects may be gone: Glimpse fetches the new one.
func (f *File) SettleBlocks(ctx context.Context) error {
	if f.Usage().Sure || (f.view.Load().volatile && f.follow.recalled()) {
		return nil
	}
	for v, i := f.view.Load(), 0; i < len(v.stripes); i++ {
		if v.stripes[i].reader(0) != nil && !v.stripes[i].usage().Sure {
			if _, err := v.stripes[i].glimpseStripe(unyielding{ctx}); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitKilled waits for the lockless writes of interrupted calls.
func (v *view) awaitKilled(ctx context.Context) error {
	for i := range v.stripes {
		if err := v.stripes[i].awaitKilled(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startStripes starts the write-back of all stripes, so that waiting for one after the other takes as long as the slowest.
func (v *view) startStripes() {
	for o := range v.usableStripes {
		o.Start(extent.Extent{End: extent.EOF})
	}
}

// flushObjects flushes every object. Precondition: the view is ready.
func (v *view) flushObjects(ctx context.Context, mode flushMode) error {
	v.startStripes()
	for i := range v.objects {
		if err := v.objects[i].object.flush(ctx, mode); err != nil {
			return err
		}
	}
	return nil
}

// flushAll writes back all that is dirty of the stripes, and waits for writes of interrupted calls.
func (v *view) flushAll(ctx context.Context) error {
	if err := v.awaitKilled(ctx); err != nil {
		return err
	}
	return v.flush(ctx, extent.Extent{End: extent.EOF})
}

// flush writes back what is dirty of the stripes in a range of the file.
func (v *view) flush(ctx context.Context, e extent.Extent) error {
	on := func(sl *slot) extent.Extent {
		if e.Start == 0 && e.End == extent.EOF {
			return e
		}
		return sl.extentOf(e)
	}
	for i := range v.stripes {
		v.stripes[i].start(on(&v.stripes[i]))
	}
	for i := range v.stripes {
		sl := &v.stripes[i]
		if err := sl.awaitWrites(ctx, func(ctx context.Context, o *osc.Object) error { return o.Flush(ctx, on(sl)) }); err != nil {
			return err
		}
	}
	return nil
}

// Sync is Flush, and then makes every object durable on its OST. A delayed error is reported once, and does not keep
// the objects from being synced.
func (f *File) Sync(ctx context.Context) error {
	if err := f.AwaitMerged(ctx); err != nil {
		return err
	}
	v := f.view.Load()
	err := v.flushPrefix(ctx, flushWait)
	if err == nil {
		err = v.publish(ctx)
	}
	if err != nil {
		return err
	}
	lost := f.TakeError()
	err = f.shortening.during(func() error { return f.syncObjects(ctx, v) })
	if lost != nil {
		return lost
	}
	return err
}

// syncObjects makes durable what the OSTs have of the file, whose view was v.
func (f *File) syncObjects(ctx context.Context, v *view) error {
	if v.volatile {
		return f.syncCurrent(ctx)
	}
	if err := v.sync(ctx); err == nil || !v.outlived() {
		return err
	}
	// The file was moved since its last read or write here. What counts is where it is now.
	v, err := f.use(ctx, extent.Extent{}, extent.Extent{})
	if err != nil {
		return err
	}
	f.done(v)
	return v.sync(ctx)
}

func (v *view) sync(ctx context.Context) error {
	return fanOut(v.stripes, func(sl *slot) error { return sl.sync(ctx) })
}

// syncCurrent syncs the objects that the layout has now, and keeps the layout meanwhile. An object that the MDT adds later
// is synced by the MDT.
func (f *File) syncCurrent(ctx context.Context) error {
	v, err := f.use(ctx, extent.Extent{}, extent.Extent{})
	if err != nil {
		return err
	}
	err = v.sync(ctx)
	f.done(v)
	return cmp.Or(err, f.AwaitFailover(ctx))
}

// outlived reports whether the view has an object on an OST that was removed.
func (v *view) outlived() bool {
	for i := range v.layout.Components {
		for _, s := range v.layout.Components[i].Stripes {
			if v.f.set.Get(s.OST) == nil {
				return true
			}
		}
	}
	return false
}
