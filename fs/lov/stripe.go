package lov

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// stripeObject is the object of one stripe on an OST.
type stripeObject struct{ *member }

func (o stripeObject) tryLock(mode ldlm.Mode, sp *span) bool {
	return o.TryLock(mode, sp.e, &sp.pin.Pin)
}

func (o stripeObject) lock(ctx context.Context, a osc.Ask, sp *span) error {
	a.Extent = sp.e
	return o.Lock(ctx, a, &sp.pin.Pin)
}

func (o stripeObject) read(ctx context.Context, sp *span, b []byte, off uint64, _ bool) (uint64, error) {
	return 0, o.Read(ctx, b, off, sp.pin.Handle())
}

func (o stripeObject) write(ctx context.Context, sp *span, w writing, c layout.Chunk, b []byte) (int, error) {
	return w.piece(ctx, &o.Object, c, b, &sp.pin.Pin)
}

func (o stripeObject) seek(ctx context.Context, sp *span, off uint64, hole bool) (uint64, bool, error) {
	return o.Seek(ctx, off, hole, sp.pin.Handle())
}

func (o stripeObject) truncate(sp *span, mtime attr.Time) error {
	return o.Truncate(sp.e.Start, mtime, &sp.pin.Pin)
}

func (o stripeObject) fallocate(sp *span, mode uint32, mtime attr.Time) error {
	err := o.Fallocate(mode, sp.e, mtime, sp.pin.Handle())
	if err == nil && mode&KeepSize == 0 {
		sp.pin.Wrote(sp.e.End)
	}
	return err
}

func (o stripeObject) fileSize(ctx context.Context, sp *span) (uint64, error) {
	n, exact, known := sp.pin.Size()
	if !exact || !known {
		g, err := o.Glimpse(ctx)
		if err != nil {
			return 0, err
		}
		n = g.Size
	}
	return sp.c.FileSize(sp.s, max(n, o.DirtyEnd())), nil
}

func (o stripeObject) glimpse(ctx context.Context, sp *span) (Sizes, error) {
	return o.glimpseUnlocked(ctx, sp.slot)
}

func (o stripeObject) glimpseUnlocked(ctx context.Context, sl *slot) (Sizes, error) {
	return sl.glimpseObject(ctx, &o.Object)
}

// glimpseObject is the part of one OST object in the file's size, blocks and times.
func (sl *slot) glimpseObject(ctx context.Context, o *osc.Object) (Sizes, error) {
	dirty := o.DirtyEnd() // Dirty data may be acknowledged before the OST looks, or after.
	g, err := o.Glimpse(ctx)
	if err != nil {
		return Sizes{}, err
	}
	u := o.Usage() // This has the glimpse's blocks, or those of a newer reply.
	return Sizes{Size: sl.c.FileSize(sl.s, max(g.Size, dirty, o.DirtyEnd())), Blocks: u.Blocks + g.Unsent, Written: u.Blocks - u.Unsent, BlocksAt: u.At,
		Mtime: g.Mtime, Ctime: g.Ctime, Held: g.Held, Missing: !g.Exists}, nil
}

func (o stripeObject) dirty() bool { return o.Dirty() > 0 }

// flush ignores the mode: only the DoM component is written back in the background.
func (o stripeObject) flush(ctx context.Context, _ flushMode) error {
	return o.Flush(ctx, extent.Extent{End: extent.EOF})
}

func (o stripeObject) reader(uint64) *osc.Object {
	if !o.found.Load() {
		return nil
	}
	return &o.Object
}

func (o stripeObject) reachable() bool { return o.answers() }

func (o stripeObject) failed(avoided) copySet { return 0 }

func (o stripeObject) advise(ctx context.Context, drop bool, e extent.Extent) error {
	return o.Advise(ctx, drop, e)
}

func (o stripeObject) hide(c *osc.Curtain) { o.Hide(c) }

func (o stripeObject) show(c *osc.Curtain) { o.Show(c) }

func (o stripeObject) awaitWrites(ctx context.Context, wait func(context.Context, *osc.Object) error) error {
	if !o.found.Load() {
		return nil
	}
	return wait(ctx, &o.Object)
}

func (o stripeObject) awaitKilled(ctx context.Context) error {
	if !o.found.Load() {
		return nil
	}
	return o.AwaitKilled(ctx)
}

func (o stripeObject) sync(ctx context.Context) error { return o.Sync(ctx) }

func (o stripeObject) reserve(sp *span, e extent.Extent) (bool, error) {
	return o.Reserve(e, sp.pin.Handle())
}

func (o stripeObject) saveAhead(sp *span) error { return o.SaveAhead(sp.e, sp.pin.Handle()) }

func (o stripeObject) endReservation() { o.EndReservation() }
