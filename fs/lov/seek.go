package lov

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// Seek returns the offset of the first byte from off on that is data, or that is in a hole; the file's end counts as a
// hole. Dirty data is written back first, so that it is never taken for a hole. NoDevice says that off is at the end or
// behind it, or that no data follows: lseek(2).
func (f *File) Seek(ctx context.Context, off uint64, hole bool) (uint64, error) {
	return f.query(ctx, func(v *view, avoid avoided) (uint64, error) { return v.seek(ctx, off, hole, avoid) })
}

// query runs a call that changes nothing, again if it meets a change of the layout or a copy that fails.
func (f *File) query(ctx context.Context, fn func(*view, avoided) (uint64, error)) (uint64, error) {
	for avoid := avoided(nil); ; {
		lapses := f.follow.lapses.Load()
		v, err := f.use(ctx, extent.Extent{}, extent.Extent{})
		if err != nil {
			return 0, err
		}
		n, err := fn(v, avoid)
		if f.done(v); !v.lapsed(lapses) && !avoid.retries(err) && !v.finish(ctx, err, extent.Extent{}) {
			return n, err
		}
	}
}

func (v *view) seek(ctx context.Context, off uint64, hole bool, avoid avoided) (uint64, error) {
	f, p := v.f, v.takePins()
	defer p.give()
	p.tail(off)
	p.avoid(avoid)
	if err := p.lock(ctx, osc.Ask{Mode: ldlm.PR}, extent.Extent{}); err != nil {
		return 0, err
	}
	if err := f.gate.own(ctx); err != nil {
		return 0, f.fail(err)
	}
	defer f.gate.disown()
	size := f.Size()
	stripes, prefix := p.split()
	if !f.truth() {
		g, err := v.glimpse(ctx)
		if err == nil {
			err = g.addSpans(ctx, prefix)
		}
		if err != nil {
			return 0, err
		}
		size = g.Size
	}
	if off >= size {
		return 0, f.fail(status.NoDevice)
	}
	if err := v.flush(ctx, extent.Extent{Start: off, End: extent.EOF}); err != nil {
		return 0, err
	}
	best, err := seek(ctx, prefix, off, hole)
	if err == nil && best == extent.EOF {
		best, err = seek(ctx, stripes, off, hole)
	}
	if err != nil {
		return 0, err
	}
	if hole {
		return min(best, v.uncovered(max(off, v.prefixEnd)), size), nil
	}
	if best >= size {
		return 0, f.fail(status.NoDevice)
	}
	return best, nil
}

// seek is the first byte of the file from off on that an object of spans has as data, or as a hole; extent.EOF for none.
func seek(ctx context.Context, spans []span, off uint64, hole bool) (uint64, error) {
	best := uint64(extent.EOF)
	var mu sync.Mutex
	err := fanOut(spans, func(sp *span) error {
		if off >= sp.c.Extent.End {
			return nil
		}
		at, found, err := sp.object.seek(ctx, sp, sp.extentOf(extent.Extent{Start: off, End: extent.EOF}).Start, hole)
		if err != nil || !found {
			return err
		}
		pos := sp.fileOffset(at)
		mu.Lock()
		defer mu.Unlock()
		if pos < sp.c.Extent.End {
			best = min(best, pos)
		}
		return nil
	})
	return best, err
}

// uncovered gives the first offset from off on that lies on no object: a hole.
func (v *view) uncovered(off uint64) uint64 {
	for {
		c := v.layout.At(off)
		if c == nil || len(c.Stripes) == 0 {
			return off
		}
		if off = c.Extent.End; off == extent.EOF {
			return off
		}
	}
}
