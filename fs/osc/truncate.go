package osc

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
)

// PrepareTruncate waits until nothing queued behind size is unanswered, and until the OST knows how long the object is: what is dirty
// there is dropped before it is cut, and it must not seem shorter in between than it was or will be. The error is the end of ctx.
// Precondition: as for Truncate.
func (o *Object) PrepareTruncate(ctx context.Context, size uint64) error {
	tail := extent.Extent{Start: size, End: extent.EOF}
	if err := o.alone(ctx, tail); err != nil {
		return err
	}
	if end := o.DirtyEnd(); end > size && o.osc.locks != nil {
		if err := o.Flush(ctx, extent.Extent{Start: end - 1, End: end}); err != nil {
			return err
		}
	}
	return o.Settle(ctx, tail)
}

// Truncate makes size the object's size and drops what is dirty behind it. p is a lock on all from there on, or none without locks. It
// waits as Punch does.
// Precondition: PrepareTruncate has returned, and no other call that changes these bytes runs, but for writes without a lock.
func (o *Object) Truncate(size uint64, mtime attr.Time, p *Pin) error {
	var own changed
	if p.v != nil {
		own = p.v.changes()
	}
	o.Cut(size)
	tail := extent.Extent{Start: size, End: extent.EOF}
	// Old data may have been queued since it was prepared.
	if err := o.uninterrupted(ToWrite, func(ctx context.Context) error { return o.Settle(ctx, tail) }); err != nil {
		return err
	}
	if err := o.Punch(tail, mtime, p.Handle()); err != nil {
		return err
	}
	if p.v != nil {
		p.v.cut(size, own)
	}
	return nil
}
