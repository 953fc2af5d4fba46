package lov

import (
	"context"
	"os"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// writing is one call that writes.
type writing struct {
	v     *view
	data  [][]byte
	off   uint64
	n     uint64 // bytes in data
	mtime attr.Time
	// through: the call waits for the answers. Otherwise data is gathered under the locks.
	through bool
	// hidden: the sizes are told when all is gathered.
	hidden bool
	exempt bool // past limits of space
	who    Standing
	// pages are the file's bytes of which the kernel may hold valid pages because of this write: whole ones, since a page that
	// is written in part does not become valid by that. Empty for none.
	pages extent.Extent
}

// wholePages is what of a file's e are pages written from end to end.
func wholePages(e extent.Extent) extent.Extent {
	page := uint64(os.Getpagesize())
	e.Start, e.End = (e.Start+page-1)/page*page, e.End/page*page
	if e.Start >= e.End {
		return extent.Extent{}
	}
	return e
}

// WriteAt is Write of one piece, gathered or, when direct is set, written through.
func (f *File) WriteAt(ctx context.Context, b []byte, off uint64, mtime attr.Time, direct bool) (int, error) {
	h := How{Direct: direct}
	return f.write(ctx, writing{data: [][]byte{b}, off: off, mtime: mtime}, &h)
}

// Write writes data, one piece behind the other, at off, with mtime as the time of the change, and returns how many bytes
// were accepted; fewer than all come with an error. Nobody sees a part of it, where it is not interrupted or fails. A delayed
// error of earlier writes comes first, once, but not to a mapping. Data is gathered in the cache under a lock; when the call is Direct, the
// object contended, or where the OST promised no space, it goes through and the error is this write's own. It waits for locks
// and room; ctx ending then is kind Interrupted, and accepted bytes are never dropped. FileTooBig is over an object's bound.
func (f *File) Write(ctx context.Context, data [][]byte, off uint64, mtime attr.Time, h *How) (int, error) {
	h.Uncached, h.told = false, true
	extends := off == f.Size()
	n, err := f.write(ctx, writing{data: data, off: off, mtime: mtime}, h)
	if extends && err == nil && !h.Mapped {
		f.extendAhead(extent.Extent{Start: off, End: off + uint64(n)})
	}
	return n, err
}

func (f *File) write(ctx context.Context, w writing, h *How) (int, error) {
	for {
		v, n, err := f.writeOnce(ctx, w, h)
		if v == nil || !v.finish(ctx, err, extent.Extent{}) || n > 0 {
			return n, err
		}
	}
}

// writeOnce is write with the layout as it is; v is nil where that is not known.
func (f *File) writeOnce(ctx context.Context, w writing, h *How) (v *view, n int, err error) {
	if !h.Mapped { // The kernel counts a mapping's pages as clean, whatever it is answered.
		if err := f.TakeError(); err != nil {
			return nil, 0, err
		}
	}
	for _, b := range w.data {
		w.n += uint64(len(b))
	}
	if w.n == 0 {
		return nil, 0, f.view.Load().ready()
	}
	if w.off > attr.SizeMax || w.n > attr.SizeMax-w.off {
		return nil, 0, f.fail(status.FileTooBig)
	}
	w.through, w.exempt, w.who = h.Direct, h.Exempt, h.Standing
	whole := extent.Extent{Start: w.off, End: w.off + w.n}
	if h.Mapped {
		f.changed(w.mtime)
		w.pages = whole
		n, err = f.mapped(ctx, &w)
		return nil, n, err
	}
	if v, err = f.useForWrite(ctx, whole); err != nil {
		return nil, 0, err
	}
	defer f.done(v)
	f.changed(w.mtime)
	w.v = v
	if !h.Direct {
		w.pages = wholePages(whole)
	}
	if w.off >= v.prefixEnd { // Before any lock is pinned, where that is possible: the MDT may be away.
		if err := v.flushPrefix(ctx, flushInline); err != nil {
			return v, 0, err
		}
	}
	if c, sl := v.singleChunk(w.off, w.n); sl != nil {
		n, err = w.one(ctx, sl.single, c, h)
		return v, n, err
	}
	p := v.takePins()
	defer p.give()
	p.cover(whole)
	if err := p.lock(ctx, askWrite, extent.Extent{}); err != nil {
		return v, 0, err
	}
	if err := f.enter(ctx, v); err != nil {
		return v, 0, err
	}
	defer f.gate.leave()
	if err = w.stands(); err == nil {
		n, err = w.under(ctx, p)
	}
	return v, n, err
}

// stands asks who writes whether they still may.
func (w *writing) stands() error {
	if w.who == nil {
		return nil
	}
	return w.who.Stands()
}

// one is the fast path of a write: see slot.single.
func (w *writing) one(ctx context.Context, o *osc.Object, c layout.Chunk, h *How) (int, error) {
	f := w.v.f
	e := extent.Extent{Start: c.ObjectOffset, End: c.ObjectOffset + c.Len}
	if err := o.AwaitKilled(ctx); err != nil {
		return 0, err
	}
	var pin osc.Pin
	if !o.TryLock(ldlm.PW, e, &pin) {
		if h.Direct || h.told && o.Lockless() {
			w.through, h.Uncached = true, !h.Direct
		} else if err := o.Lock(ctx, osc.Ask{Mode: ldlm.PW, Extent: e, LayoutGen: w.v.layout.Gen}, &pin); err != nil {
			return 0, err
		}
	}
	defer pin.Unlock()
	if w.v.replaced() {
		return 0, errLeft
	}
	if !f.loose(pin.Handle() != 0) {
		if err := f.enter(ctx, w.v); err != nil {
			return 0, err
		}
		defer f.gate.leave()
	} else if w.v.whole && f.follow.from != nil {
		if !f.outside(w.v) {
			return 0, errLeft
		}
		defer f.follow.end()
	}
	if err := w.stands(); err != nil {
		return 0, err
	}
	done := 0
	for _, b := range w.data {
		if len(b) == 0 {
			continue
		}
		n, err := w.piece(ctx, o, c, b, &pin)
		done += n
		if err != nil {
			return done, err
		}
		c.FileOffset, c.ObjectOffset, c.Len = c.FileOffset+uint64(n), c.ObjectOffset+uint64(n), c.Len-uint64(n)
	}
	return done, nil
}

// loose reports whether a call goes without a lock. It may wait at the OST for who wants a lock that another call has pinned, which
// waits to get in alone; so it stays outside.
func (f *File) loose(pinned bool) bool { return !pinned && f.locked.Load() }

// piece writes b to c's object from c's offset on, under a pin, which may hold no lock.
func (w *writing) piece(ctx context.Context, o *osc.Object, c layout.Chunk, b []byte, pin *osc.Pin) (int, error) {
	if c.ObjectOffset >= layout.MaxObjectSize {
		return 0, w.v.f.fail(status.FileTooBig)
	}
	k := int(min(uint64(len(b)), layout.MaxObjectSize-c.ObjectOffset))
	var n int
	var err error
	s := w.source()
	if s.Lock = pin.Handle(); w.through {
		n, err = o.WriteThrough(ctx, b[:k], c.ObjectOffset, s)
	} else {
		n, err = o.Write(ctx, b[:k], c.ObjectOffset, s)
	}
	if n > 0 && pin.Handle() == 0 {
		o.Grown(c.ObjectOffset + uint64(n))
	}
	w.accepted(c, n, pin)
	if err == nil && n < len(b) {
		err = w.v.f.fail(status.FileTooBig)
	}
	return n, err
}

func (w *writing) source() osc.Source {
	return osc.Source{Mtime: w.mtime, Exempt: w.exempt, LayoutGen: w.v.layout.Gen}
}

// accepted tells a lock and the file of the first n bytes of a chunk.
func (w *writing) accepted(c layout.Chunk, n int, pin *osc.Pin) {
	if n > 0 && !w.hidden {
		pin.Wrote(c.ObjectOffset + uint64(n))
		w.v.f.grow(c.FileOffset + uint64(n))
	}
	if e := w.pages.Intersect(extent.Extent{Start: c.FileOffset, End: c.FileOffset + uint64(n)}); !e.Empty() {
		pin.Touch(c.ObjectOffset + (e.End - c.FileOffset))
	}
}

// under writes to several objects, whose locks are pinned. Others see the file grow once, by all that was gathered.
func (w *writing) under(ctx context.Context, p *pins) (int, error) {
	stripes, _ := p.split()
	if w.through || len(stripes) <= 1 && len(w.data) == 1 {
		return w.all(ctx, p)
	}
	w.hidden = true
	p.curtain.Lower()
	for i := range stripes {
		stripes[i].hide(&p.curtain)
	}
	n, err := w.all(ctx, p)
	p.curtain.Lift()
	wrote := extent.Extent{Start: w.off, End: w.off + uint64(n)} // nothing, perhaps
	for i := range stripes {
		sp := &stripes[i]
		sp.show(&p.curtain)
		if e := sp.extentOf(wrote); !e.Empty() {
			sp.pin.Wrote(e.End)
		}
	}
	if n > 0 {
		w.v.f.grow(wrote.End)
	}
	return n, err
}

// all writes the pieces one after the other.
func (w *writing) all(ctx context.Context, p *pins) (done int, err error) {
	for _, b := range w.data {
		for len(b) > 0 && err == nil {
			var n int
			n, err = w.next(ctx, b, w.off+uint64(done), p)
			done, b = done+n, b[n:]
		}
		if !w.hidden && done > 0 {
			w.v.f.grow(w.off + uint64(done))
		}
		if err != nil {
			break
		}
	}
	return done, err
}

// next writes as much of b as the order of write-back allows at once.
func (w *writing) next(ctx context.Context, b []byte, off uint64, p *pins) (int, error) {
	n, err := w.v.orderWrite(ctx, off, len(b), flushInline)
	switch {
	case err != nil:
		return 0, err
	case w.through:
		return w.parallel(ctx, b[:n], off, p)
	}
	return w.inOrder(ctx, b[:n], off, p)
}

func (w *writing) inOrder(ctx context.Context, b []byte, off uint64, p *pins) (int, error) {
	done := 0
	var err error
	n := w.v.chunks(off, len(b), func(c layout.Chunk) bool {
		var k int
		sp := p.ofChunk(&c)
		k, err = sp.object.write(ctx, sp, *w, c, b[done:done+int(c.Len)])
		done += k
		return err == nil
	})
	if err == nil && done < len(b) {
		err = w.v.stopped(off + n)
	}
	return done, err
}

// parallel writes the chunks through, in parallel. It returns the count up to the first that failed.
func (w *writing) parallel(ctx context.Context, b []byte, off uint64, p *pins) (int, error) {
	list, left := w.v.parts(b, off)
	if left == 0 {
		return 0, w.v.stopped(off)
	}
	one := *w                              // so that the calls that need no goroutine do not allocate theirs
	_ = fanOut(list, func(q *part) error { // The first error is returned below, with its place.
		sp := p.ofChunk(&q.Chunk)
		q.n, q.err = sp.object.write(ctx, sp, one, q.Chunk, q.b)
		return q.err
	})
	done := 0
	for i := range list {
		q := &list[i]
		done += q.n
		if q.err != nil || q.n < len(q.b) {
			return done, q.err
		}
	}
	if done < len(b) {
		return done, w.v.stopped(off + uint64(left))
	}
	return done, nil
}

// mapped writes pages of a mapping, chunk by chunk, each under a lock of its own: it may be called by a Revoke, and must not
// hold one lock while it waits for another. Nor does it wait for the layout, unless the kernel has not read the page.
func (f *File) mapped(ctx context.Context, w *writing) (int, error) {
	done := 0
	for _, b := range w.data {
		for len(b) > 0 {
			at := w.off + uint64(done)
			w.v = f.view.Load()
			if first := (extent.Extent{Start: at, End: at + 1}); f.follow.from != nil && w.v.unwritable(first) {
				if err := f.instantiateForStore(ctx, first); err != nil {
					return done, err
				}
				continue
			}
			if err := w.v.ready(); err != nil {
				return done, err
			}
			n, err := w.mappedPiece(ctx, b, at)
			done += n
			if err != nil && n == 0 && (w.v.left() || w.v.replaced()) {
				continue
			}
			if err != nil {
				return done, err
			}
			b = b[n:]
		}
	}
	return done, nil
}

// mappedPiece writes as much of b as lies in the prefix, or on stripes.
func (w *writing) mappedPiece(ctx context.Context, b []byte, off uint64) (int, error) {
	// In the background: the return of an OST's lock may wait for these pages, and must not depend on the MDT.
	n, err := w.v.orderWrite(ctx, off, len(b), flushBackground)
	if err != nil {
		return 0, err
	}
	done := 0
	w.v.chunks(off, n, func(c layout.Chunk) bool {
		var k int
		k, err = w.mappedChunk(ctx, c, b[done:done+int(c.Len)])
		done += k
		return err == nil && k == int(c.Len)
	})
	if err == nil && done == 0 {
		err = w.v.stopped(off)
	}
	return done, err
}

// mappedChunk writes as much of a chunk as lies under one lock.
func (w *writing) mappedChunk(ctx context.Context, c layout.Chunk, b []byte) (int, error) {
	f, p := w.v.f, w.v.takePins()
	defer p.give()
	p.add(w.v.slot(c.Component, c.Stripe), extent.Extent{Start: c.ObjectOffset, End: c.ObjectOffset + c.Len})
	sp := &p.list[0]
	if err := sp.object.lock(ctx, osc.Ask{Mode: ldlm.PW, Mapped: true, LayoutGen: w.v.layout.Gen}, sp); err != nil {
		return 0, err
	}
	if w.v.replaced() {
		return 0, errLeft
	}
	if !f.loose(sp.pin.held()) {
		if err := f.enter(ctx, w.v); err != nil {
			return 0, err
		}
		defer f.gate.leave()
	}
	one := *w
	one.through = false
	for pin := range sp.pin.extentLocks {
		one.through = one.through || (f.locked.Load() && sp.pin.leavesUncovered(pin))
		c.Len = min(c.Len, pin.Reach(sp.e))
	}
	n, err := sp.object.write(ctx, sp, one, c, b[:c.Len])
	if n > 0 {
		f.grow(c.FileOffset + uint64(n))
	}
	return n, err
}
