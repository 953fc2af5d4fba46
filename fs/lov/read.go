package lov

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// ReadAt is Read with no wishes, for bytes that do not come into the kernel's pages: CopyTo, tools.
func (f *File) ReadAt(ctx context.Context, b []byte, off uint64) (int, error) {
	h := How{}
	return f.read(ctx, b, off, &h)
}

// ReadPages is a READ of the kernel into pages that it keeps locked until the answer; see How.Paged, which it sets. For any other bytes use
// ReadAt: while a ReadPages waits for a lock, nobody drops pages of its range.
func (f *File) ReadPages(ctx context.Context, b []byte, off uint64, h How) (int, error) {
	h.Paged = true
	return f.read(ctx, b, off, &h)
}

// WaitWithPages calls wait between two ReadPages of the same pages. Nobody drops those meanwhile: they are locked, and not valid.
func (f *File) WaitWithPages(pages extent.Extent, wait func()) {
	f.set.kernel.Hold(f.fid, pages)
	defer f.set.kernel.Free(f.fid, pages)
	wait()
}

// WaitingPages lists the pages of a file's ReadPages that wait for a lock, or in WaitWithPages. Each of those has yet to read its bytes.
func (s *Set) WaitingPages(f fid.FID) []extent.Extent { return s.kernel.Held(f) }

// Read reads into b from off and returns how many bytes there are: fewer than len(b) only at the end of the file. It sees all
// that any client has written; holes are zeros. The bytes are those of one moment, also where the call spans objects. It waits
// for locks; ctx ending is kind Interrupted.
func (f *File) Read(ctx context.Context, b []byte, off uint64, h *How) (int, error) {
	h.Uncached, h.told = false, true
	return f.read(ctx, b, off, h)
}

func (f *File) read(ctx context.Context, b []byte, off uint64, h *How) (int, error) {
	n, err := f.readAnyCopy(ctx, b, off, h)
	if n < len(b) {
		h.grantedAt = 0
	}
	f.noteRead(h.grantedAt, off+uint64(n))
	return n, err
}

// readAnyCopy repeats a read while the layout changes or a copy fails.
func (f *File) readAnyCopy(ctx context.Context, b []byte, off uint64, h *How) (int, error) {
	for avoid := avoided(nil); ; {
		h.grantedAt = 0
		lapses := f.follow.lapses.Load()
		v, n, err := f.readOnce(ctx, b, off, h, avoid)
		switch {
		case v == nil:
			return n, err
		case v.lapsed(lapses), err != nil && avoid.retries(err):
		case err == nil, !v.finish(ctx, err, h.holds(off, len(b))):
			return n, err
		}
	}
}

// lapsed reports whether an object that a call has read may have gone stale unnoticed, since following.lapses was as given.
func (v *view) lapsed(lapses uint32) bool { return v.volatile && v.f.follow.lapses.Load() != lapses }

// readOnce is read with the layout as it is; v is nil where that is not known.
func (f *File) readOnce(ctx context.Context, b []byte, off uint64, h *How, avoid avoided) (v *view, n int, err error) {
	pages := h.holds(off, len(b))
	mappable := !pages.Empty() && f.mappable.Load()
	v, err = f.useForRead(ctx, pages, mappable)
	if err != nil {
		return nil, 0, err
	}
	defer f.done(v)
	if len(b) == 0 || off >= attr.SizeMax {
		return v, 0, nil
	}
	b = b[:min(uint64(len(b)), attr.SizeMax-off)]
	if h.Paged && !h.Direct {
		f.hole(v, extent.Extent{Start: off, End: off + uint64(len(b))})
	}
	if f.truth() && !h.Paged {
		// The kernel's own READs are locked whole, also behind the end: it keeps pages of zeros there, and another client may
		// write to them.
		size := f.Size()
		if off >= size {
			return v, 0, nil
		}
		b = b[:min(uint64(len(b)), size-off)]
	}
	h.keepLimit = v.readAhead(extent.Extent{Start: off, End: off + uint64(len(b))}, h)
	if c, sl := v.singleChunk(off, uint64(len(b))); sl != nil {
		n, err = v.readOne(ctx, b, c, sl, h)
	} else {
		n, err = v.readMany(ctx, b, off, h, avoid)
	}
	// The drop of the loose pages for a first mappable open may have gone around those of this call.
	if !mappable && f.mappable.Load() && f.follow.from != nil && v.unwritable(pages) {
		return v, 0, errLeft
	}
	return v, n, err
}

// pageSize is the page in which figures of read-ahead count.
const pageSize = 4096

// holds is the range whose pages the kernel holds for a read.
func (h *How) holds(off uint64, n int) extent.Extent {
	if !h.Paged || h.Direct {
		return extent.Extent{}
	}
	return extent.Extent{Start: off, End: off + uint64(n)}
}

// readOne is the fast path of a read: see slot.single.
func (v *view) readOne(ctx context.Context, b []byte, c layout.Chunk, sl *slot, h *How) (int, error) {
	sp := span{slot: sl, e: extent.Extent{Start: c.ObjectOffset, End: c.ObjectOffset + c.Len}}
	f, o := v.f, sl.single
	if a := askRead(h); !o.TryLock(a.Mode, sp.e, &sp.pin.Pin) {
		if n, done, err := v.readLockless(ctx, o, b, &c, h); done || err != nil {
			return n, err
		}
		a.Extent, a.LayoutGen = sp.e, v.layout.Gen
		if err := f.pinOne(ctx, o, a, &sp.pin.Pin, h.holds(c.FileOffset, len(b))); err != nil {
			return 0, err
		}
	}
	defer sp.pin.Pin.Unlock()
	if err := f.enter(ctx, v); err != nil {
		return 0, err
	}
	defer f.gate.leave()
	if !h.Direct {
		sp.pin.Touch(sp.e.End)
	}
	n, err := v.within(ctx, c.FileOffset, c.Len, &sp)
	if err != nil || n == 0 {
		return 0, err
	}
	if h.keepLimit > 0 {
		err = o.ReadAndKeep(ctx, b[:n], c.ObjectOffset, &sp.pin.Pin, h.keepLimit)
	} else {
		err = o.Read(ctx, b[:n], c.ObjectOffset, sp.pin.Handle())
	}
	if err != nil {
		return 0, err
	}
	h.grantedAt = sp.pin.GrantedAt()
	return int(n), nil
}

// readLockless reads a chunk under a lock that the OST takes, when that is what the call wants, or the OST. done is false
// when a lock must be had: own dirty data is there, or what is behind the object's end lies inside the file or not.
func (v *view) readLockless(ctx context.Context, o *osc.Object, b []byte, c *layout.Chunk, h *How) (n int, done bool, err error) {
	f := v.f
	if !f.locked.Load() || !h.Direct && !(h.told && o.Lockless()) || o.Holds() {
		return 0, false, nil
	}
	if held := h.holds(c.FileOffset, len(b)); !held.Empty() {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
	}
	n, err = o.ReadThrough(ctx, b, c.ObjectOffset)
	if err != nil {
		return 0, false, err
	}
	if n < len(b) && len(v.stripes) > 1 {
		return 0, false, nil
	}
	if n < len(b) && !f.truth() { // The OST has locked just these bytes, and another client may have dirty ones behind them.
		if s, err := v.glimpse(ctx); err != nil || s.Size > c.FileOffset+uint64(n) {
			return 0, false, err
		}
	}
	h.Uncached = !h.Direct
	return n, true, nil
}

// readMany reads bytes of several chunks, or of none.
func (v *view) readMany(ctx context.Context, b []byte, off uint64, h *How, avoid avoided) (int, error) {
	f, p := v.f, v.takePins()
	defer p.give()
	p.cover(extent.Extent{Start: off, End: off + uint64(len(b))})
	p.avoid(avoid)
	a := askRead(h)
	if v.readsUnderWriteLocks(h) {
		a.Mode = ldlm.PW
	}
	if err := p.lock(ctx, a, h.holds(off, len(b))); err != nil {
		return 0, err
	}
	if a.Mode != ldlm.PW && v.readsUnderWriteLocks(h) { // The drop of the older pages has gone around those of this call.
		return 0, errLeft
	}
	if err := f.enter(ctx, v); err != nil {
		return 0, err
	}
	defer f.gate.leave()
	if !h.Direct {
		p.touch()
	}
	if v.whole || v.layout.Missing(extent.Extent{Start: off, End: off + uint64(len(b))}) == 0 {
		h.grantedAt = p.grantedAt()
	}
	least, err := p.readPrefix(ctx, b, off, h.Paged)
	if err != nil {
		return 0, err
	}
	if least >= off+uint64(len(b)) {
		return len(b), nil
	}
	n, err := v.within(ctx, off, uint64(len(b)), p.lastSpan(off, uint64(len(b))))
	if err != nil {
		return 0, err
	}
	n = max(n, least-min(least, off))
	done := v.inPrefix(off, int(n))
	if done > 0 && least < off+uint64(done) { // A hole, or a write of this client has come between.
		if _, err := p.readPrefix(ctx, b, off, h.Paged); err != nil {
			return 0, err
		}
	}
	more, err := v.readChunks(ctx, b[done:n], off+uint64(done), p, h.Paged)
	return done + more, err
}

// readChunks reads the chunks in parallel. Bytes without objects are zeros.
func (v *view) readChunks(ctx context.Context, b []byte, off uint64, p *pins, paged bool) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if c, ok := v.chunk(off, uint64(len(b))); ok {
		sp := p.ofChunk(&c)
		if _, err := sp.object.read(ctx, sp, b, c.ObjectOffset, paged); err != nil {
			return 0, err
		}
		return len(b), nil
	}
	var list []part
	for at := 0; at < len(b); {
		more, n := v.parts(b[at:], off+uint64(at))
		if list == nil {
			list = more
		} else {
			list = append(list, more...)
		}
		if at += n; at < len(b) {
			end := uint64(len(b))
			if c := v.layout.At(off + uint64(at)); c != nil {
				end = min(end, c.Extent.End-off)
			}
			clear(b[at:end])
			at = int(end)
		}
	}
	shared := withoutParking(ctx)
	_ = fanOut(list, func(q *part) error { // The first error is returned below, with its place.
		sp := p.ofChunk(&q.Chunk)
		_, q.err = sp.object.read(shared, sp, q.b, q.ObjectOffset, paged)
		return q.err
	})
	for i := range list {
		if err := list[i].err; err != nil {
			return int(list[i].FileOffset - off), err
		}
	}
	return len(b), nil
}
