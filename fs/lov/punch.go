package lov

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

// Mode bits of fallocate(2).
const (
	KeepSize  uint32 = 0x01
	PunchHole uint32 = 0x02
	ZeroRange uint32 = 0x10
)

// Truncate makes size the file's size: dirty data behind it is dropped, every stripe is cut or grown. It waits for
// the answers. When ctx ends before the stripes were asked, nothing has changed and the error is of kind Interrupted;
// when it ends later, the truncate goes on, other calls on the file's bytes wait for it, and its error is a delayed one.
// FileTooBig is over an object's bound, or behind the last component.
func (f *File) Truncate(ctx context.Context, size uint64, mtime attr.Time) error {
	if size > attr.SizeMax {
		return f.fail(status.FileTooBig)
	}
	v, err := f.useForTruncate(ctx, size)
	if err != nil {
		return err
	}
	if err := v.fits(size); err != nil {
		f.done(v)
		return err
	}
	p := v.takePins()
	p.tail(size)
	err = v.alone(ctx, p, func(ctx context.Context) error {
		stripes, _ := p.split()
		return fanOut(stripes, func(sp *span) error {
			return sp.awaitWrites(ctx, func(ctx context.Context, o *osc.Object) error { return o.PrepareTruncate(ctx, sp.e.Start) })
		})
	}, func() error {
		w := f.Watch()
		defer w.End()
		if err := f.noteUnlessRefused(mtime, p.cutAll(size, mtime)); err != nil {
			return err
		}
		if w.truncated(size) || !f.truth() {
			return nil
		}
		return v.relearn(size)
	})
	if v.finish(ctx, err, extent.Extent{}) {
		return f.Truncate(ctx, size, mtime)
	}
	return err
}

// lastByte is the last byte of a file of size bytes: the object that it lies on makes the file that long.
func lastByte(size uint64) extent.Extent { return extent.Extent{Start: size - min(size, 1), End: size} }

// relearn asks for the size that this client has to know and does not, but that it is least or more.
func (v *view) relearn(least uint64) error {
	w := v.f.Watch()
	defer w.End()
	s, err := v.glimpse(unyielding{context.Background()})
	if err == nil {
		w.learn(max(s.Size, least))
	}
	return err
}

// cutAll cuts or grows the objects in an order in which the file never seems to be of a size between the two: the object that makes the
// file as long as it was is cut behind all others, and the one that makes it longer is grown before them.
func (p *pins) cutAll(size uint64, mtime attr.Time) error {
	was, longest, alone := p.longest(p.v.f.Size())
	defer p.v.f.shortening.note(p.sizeOfObjects(was, longest))
	end := -1
	if size > 0 {
		if sp := p.lastSpan(size-1, 1); sp != nil {
			end = sp.tag
		}
	}
	first, last := -1, longest
	switch {
	case size > was:
		first, last = end, -1
	case alone && (end < 0 || end == longest):
		// No other object has anything to be cut, nor has to take over the file's end. If this one refuses, none has a new mtime.
		first, last = longest, -1
	}
	cut := func() error {
		return p.inOrder(first, last, func(sp *span) error {
			return p.v.f.noteUnlessRefused(mtime, sp.object.truncate(sp, mtime))
		})
	}
	if stripes, _ := p.split(); alone && (last < 0 || len(stripes) == 1) {
		return cut()
	}
	return p.reserving(cut)
}

// longest is how long the file may be, as its locks tell or size, and the object that makes it so; -1 for none of them. alone says that
// no other object has anything behind its span's start.
func (p *pins) longest(size uint64) (was uint64, tag int, alone bool) {
	tag = -1
	data := 0
	stripes, _ := p.split()
	for i := range stripes {
		sp := &stripes[i]
		n, _, known := sp.pin.Size()
		if !known {
			n = sp.c.ObjectSize(sp.s, size)
			if len(stripes) > 1 && p.v.f.locked.Load() {
				if g, err := sp.glimpseStripe(context.Background()); err == nil {
					n = sp.sizeAt(g.Size)
				}
			}
		}
		if o := sp.reader(0); o != nil {
			n = max(n, o.DirtyEnd())
		}
		if n <= sp.e.Start {
			continue // it has nothing to be cut off
		}
		data++
		if end := sp.c.FileSize(sp.s, n); end > was {
			was, tag = end, sp.tag
		}
	}
	return max(was, size), tag, data < 2
}

// inOrder runs fn for the span of the stripe first, if it is there, then for all other stripes in parallel, then for the stripe last, and in the
// end for the prefix.
func (p *pins) inOrder(first, last int, fn func(*span) error) (err error) {
	defer func() {
		if err != nil {
			p.v.f.Unsure() // Some objects may have changed their size, the one that failed among them.
		}
	}()
	if sp := p.of(first); sp != nil {
		if err := fn(sp); err != nil {
			return err
		}
	}
	stripes, prefix := p.split()
	err = fanOut(stripes, func(sp *span) error {
		if sp.tag == first || sp.tag == last {
			return nil
		}
		return fn(sp)
	})
	if sp := p.of(last); err == nil && sp != nil {
		err = fn(sp)
	}
	if err == nil {
		err = fanOut(prefix, fn)
	}
	return err
}

// fits refuses a size that no object can have.
func (v *view) fits(size uint64) error {
	if size <= v.prefixEnd {
		return nil
	}
	c := v.layout.At(size - 1)
	if c == nil || len(c.Stripes) == 0 {
		return v.stopped(size - 1)
	}
	if _, at := c.Locate(size - 1); at >= layout.MaxObjectSize {
		return v.f.fail(status.FileTooBig)
	}
	return nil
}

// alone runs change while no other call uses the file's bytes, here or on another client: it locks what p covers for writing,
// and gives p back in the end, and the view. prepare runs before, may be interrupted and must change
// nothing. change cannot be interrupted: a request that the caller no longer waits for could reach the OST behind
// later writes. So it goes on and keeps the others out when ctx ends first.
func (v *view) alone(ctx context.Context, p *pins, prepare func(context.Context) error, change func() error) error {
	f := v.f
	give := func() {
		p.give()
		f.done(v)
	}
	if err := p.lock(ctx, askWrite, extent.Extent{}); err != nil {
		give()
		return err
	}
	if err := f.gate.own(ctx); err != nil {
		give()
		return f.fail(err)
	}
	leave := func() {
		f.gate.disown()
		give()
	}
	if v.left() {
		leave()
		return errLeft
	}
	if err := prepare(ctx); err != nil {
		leave()
		return err
	}
	if ctx.Done() == nil {
		defer leave()
		return change()
	}
	// gone tells who reports the error: the first of the two to take its token.
	done, gone := make(chan error, 1), make(chan struct{}, 1)
	f.set.running.Go(func() {
		err := change()
		leave()
		select {
		case gone <- struct{}{}:
			done <- err
		default:
			if err != nil {
				f.WriteFailed(err)
			}
		}
	})
	handover.WillWait(ctx)
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case gone <- struct{}{}:
		// The size changes after this call has returned. A close must not report the one known here, and a glimpse waits for the change.
		f.Unsure()
		return fmt.Errorf("lov: %v: %w", f.fid, ctx.Err())
	default:
		return <-done
	}
}

// Fallocate does what fallocate(2) does with n bytes from off: mode is 0, KeepSize, PunchHole|KeepSize, ZeroRange or
// ZeroRange|KeepSize; any other is kind NotSupport. Interruption is as for Truncate.
func (f *File) Fallocate(ctx context.Context, mode uint32, off, n uint64, mtime attr.Time) error {
	exempt := mode & Exempt
	mode &^= Exempt
	switch mode {
	case 0, KeepSize, PunchHole | KeepSize, ZeroRange, ZeroRange | KeepSize:
	default:
		return f.fail(status.NotSupport)
	}
	if n == 0 {
		return f.fail(status.Invalid)
	}
	if off > attr.SizeMax || n > attr.SizeMax-off {
		return f.fail(status.FileTooBig)
	}
	e := extent.Extent{Start: off, End: off + n}
	v, err := f.useForFallocate(ctx, mode, e)
	if err != nil {
		return err
	}
	if c := v.layout.At(e.End - 1); mode&PunchHole == 0 || c != nil && len(c.Stripes) > 0 {
		if err := v.fits(e.End); err != nil {
			f.done(v)
			return err
		}
	}
	p := v.takePins()
	p.cover(e)
	prepare := func(ctx context.Context) error {
		stripes, _ := p.split()
		for i := range stripes {
			settle := func(ctx context.Context, o *osc.Object) error { return o.SettleOthers(ctx, stripes[i].e) }
			if err := stripes[i].awaitWrites(ctx, settle); err != nil {
				return err
			}
		}
		return v.flush(ctx, e)
	}
	err = v.alone(ctx, p, prepare, func() error {
		if mode&ZeroRange != 0 {
			f.changed(mtime)
		}
		first := -1
		if sp := p.lastSpan(off, n); sp != nil && mode&KeepSize == 0 {
			first = sp.tag // it makes the file as long as it will be
		}
		apply := func() error {
			return p.inOrder(first, -1, func(sp *span) error {
				err := sp.object.fallocate(sp, mode|exempt, mtime)
				if mode&PunchHole == 0 {
					return err
				}
				return f.noteUnlessRefused(mtime, err)
			})
		}
		var err error
		if stripes, _ := p.split(); mode&(PunchHole|ZeroRange) != 0 && len(stripes) > 1 {
			err = p.reserving(apply)
		} else {
			err = apply()
		}
		if err == nil && mode&KeepSize == 0 {
			f.grow(e.End)
		}
		return err
	})
	if v.finish(ctx, err, extent.Extent{}) {
		return f.Fallocate(ctx, mode|exempt, off, n, mtime)
	}
	return err
}
