package lov

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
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

// part is one chunk of a call and what became of it.
type part struct {
	layout.Chunk
	b   []byte
	n   int
	err error
}

// parts splits b at off into chunks. What no initialised component covers is left out: left is where it starts.
func (v *view) parts(b []byte, off uint64) (list []part, left int) {
	n := v.layout.Chunks(off, uint64(len(b)), func(c layout.Chunk) bool {
		at := c.FileOffset - off
		list = append(list, part{Chunk: c, b: b[at : at+c.Len]})
		return true
	})
	return list, int(n)
}

// forParts runs fn for all parts, parallelMax at a time, the last one in this goroutine.
func forParts(list []part, fn func(*part)) {
	if len(list) == 0 {
		return
	}
	slots := make(chan struct{}, parallelMax)
	var g sync.WaitGroup
	last := len(list) - 1
	for i := range list[:last] {
		slots <- struct{}{}
		g.Go(func() {
			fn(&list[i])
			<-slots
		})
	}
	fn(&list[last])
	g.Wait()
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
	if err := f.view.Load().flushHead(ctx); err != nil {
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
	return f.TakeError()
}

// publish writes back what is dirty of the objects, and makes other clients see what mappings have written to the head.
func (v *view) publish(ctx context.Context) error {
	err := v.ready()
	if err == nil {
		err = v.flushAll(ctx)
	}
	if err == nil && v.head != nil {
		err = v.head.Announce(ctx)
	}
	return err
}

// SettleBlocks asks the OSTs for the blocks of objects that this client does not know, if the file's are not known without. An error
// leaves Usage not Sure.
func (f *File) SettleBlocks(ctx context.Context) error {
	if f.Usage().Sure {
		return nil
	}
	v := f.view.Load()
	for i, o := range v.objects {
		if v.usable(i) && !o.Usage().Sure {
			if _, err := o.Glimpse(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// flushAll writes back all that is dirty, and waits for writes of interrupted calls.
func (v *view) flushAll(ctx context.Context) error {
	for _, o := range v.objects {
		if err := o.AwaitKilled(ctx); err != nil {
			return err
		}
	}
	return v.flush(ctx, extent.Extent{End: extent.EOF})
}

// flush writes back what is dirty in a range of the file.
func (v *view) flush(ctx context.Context, e extent.Extent) error {
	for i, o := range v.objects {
		o.Start(v.on(i, e))
	}
	for i, o := range v.objects {
		if err := o.Flush(ctx, v.on(i, e)); err != nil {
			return err
		}
	}
	return nil
}

// on gives the part of object i that holds the file range e.
func (v *view) on(i int, e extent.Extent) extent.Extent {
	if e.Start == 0 && e.End == extent.EOF {
		return e
	}
	for k := range v.layout.Components {
		c := &v.layout.Components[k]
		if i < len(c.Stripes) {
			part := e.Intersect(c.Extent)
			if part.Empty() {
				return extent.Extent{}
			}
			return c.ObjectExtent(layout.StripeIndex(i), part)
		}
		i -= len(c.Stripes)
	}
	return extent.Extent{}
}

// Sync is Flush, and then makes every object durable on its OST. A delayed error is reported once, and does not keep
// the objects from being synced.
func (f *File) Sync(ctx context.Context) error {
	if err := f.AwaitMerged(ctx); err != nil {
		return err
	}
	v := f.view.Load()
	err := v.flushHead(ctx)
	if err == nil {
		err = v.publish(ctx)
	}
	if err != nil {
		return err
	}
	lost := f.TakeError()
	if err = v.sync(ctx); err != nil && v.outlived() {
		// The file was moved since its last read or write here. What counts is where it is now.
		if v, err = f.use(ctx, extent.Extent{}, extent.Extent{}); err == nil {
			f.done(v)
			err = v.sync(ctx)
		}
	}
	if lost != nil {
		return lost
	}
	return err
}

func (v *view) sync(ctx context.Context) error {
	return v.each(func(i int, _ *layout.Component, _ layout.StripeIndex) error { return v.objects[i].Sync(ctx) })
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
