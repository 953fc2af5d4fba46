package lov

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/osc"
)

// This file is each call's part in the head: the component on the MDT.

// AddMDT lets the set's files have heads, and returns who keeps them. The caller closes that.
// Precondition: no file is open.
func (s *Set) AddMDT(m *mdc.MDC, locks *lockcache.Cache) *dom.Set {
	s.mdc, s.heads = m, dom.NewSet(m, locks, &s.kernel)
	return s.heads
}

// Cargo is what is gathered in the head, for the report of a close; nil without a head.
func (f *File) Cargo() mdc.Cargo {
	if h := f.view.Load().head; h != nil {
		return h
	}
	return nil
}

// HeadBlocks is the space that the head takes, in units of 512 bytes. Usage does not count it, because the MDT adds it to what is reported.
func (f *File) HeadBlocks() uint64 {
	if h := f.view.Load().head; h != nil {
		return h.Blocks()
	}
	return 0
}

// flushHead sends what is gathered in the head.
func (v *view) flushHead(ctx context.Context) error {
	if v.head == nil {
		return nil
	}
	return v.head.Flush(ctx)
}

// inHead is how many of n bytes from off lie in the head.
func (v *view) inHead(off uint64, n int) int {
	return int(min(uint64(n), v.headEnd-min(off, v.headEnd)))
}

// lockHead pins the head's lock if the call uses the head. held is as for lock.
func (p *pins) lockHead(ctx context.Context, a osc.Ask, held extent.Extent) error {
	if !p.usesHead || p.v.head.TryLock(a.Mode, &p.head) {
		return nil
	}
	if f := p.v.f; !held.Empty() {
		f.set.kernel.Hold(f.fid, held)
		defer f.set.kernel.Free(f.fid, held)
	}
	var leaving ldlm.Mode
	if a.Paged {
		leaving = ldlm.PW | a.Mode
	}
	return p.v.head.Lock(ctx, a.Mode, leaving, &p.head)
}

// readHead reads the part of b that lies in the head, and tells how long the file is at least; 0 for a call that does not use the head.
func (p *pins) readHead(ctx context.Context, b []byte, off uint64, h *How) (uint64, error) {
	if !p.usesHead {
		return 0, nil
	}
	n := p.v.inHead(off, len(b))
	if h.Paged {
		p.head.Touch(off + uint64(n))
	}
	return p.head.Read(ctx, b[:n], off)
}

// toHead writes the part of b that lies in the head.
func (w *writing) toHead(ctx context.Context, b []byte, off uint64, pin *dom.Pin) (int, error) {
	if b = b[:w.v.inHead(off, len(b))]; len(b) == 0 {
		return 0, nil
	}
	if e := w.pages.Intersect(extent.Extent{Start: off, End: off + uint64(len(b))}); !e.Empty() {
		pin.Touch(e.End)
	}
	return pin.Write(ctx, b, off, dom.Source{Holder: w.v.f, Mtime: w.mtime, Through: w.through, Exempt: w.exempt})
}

// mappedHead is mappedChunk for the head.
func (w *writing) mappedHead(ctx context.Context, b []byte, off uint64) (int, error) {
	var pin dom.Pin
	if err := w.v.head.Lock(ctx, ldlm.PW, ldlm.PW|ldlm.PR, &pin); err != nil {
		return 0, err
	}
	defer pin.Unlock()
	if err := w.v.f.enter(ctx, w.v); err != nil {
		return 0, err
	}
	defer w.v.f.gate.leave()
	n, err := w.toHead(ctx, b, off, &pin)
	if n > 0 {
		w.v.f.grow(off + uint64(n))
	}
	return n, err
}

// glimpseWithHead is glimpseNow of a file that has a head. Where the objects have anything they tell the size, and the head's lock is not kept while an
// OST is waited for. Where they have nothing, a call that changes both may be half done: then they are asked under that lock.
func (v *view) glimpseWithHead(ctx context.Context) (out Sizes, err error) {
	var pin dom.Pin
	if len(v.objects) > 0 {
		if out, err = v.glimpseInside(ctx, &pin); err != nil {
			return Sizes{}, err
		}
	}
	held := v.head.TryLock(ldlm.PR, &pin)
	if !held {
		// The answer to a short READ may be kept until the kernel has the size, and a Revoke waits for that READ.
		if err := v.head.Lock(ctx, ldlm.PR, ldlm.PW|ldlm.PR, &pin); err != nil {
			return Sizes{}, err
		}
	}
	defer pin.Unlock()
	if out.Size == 0 {
		out, err = v.glimpseInside(ctx, &pin)
	} else {
		err = out.addHead(ctx, &pin)
	}
	out.Held = out.Held && held
	return out, err
}

// addHead adds what the head tells, if its lock is pinned.
func (s *Sizes) addHead(ctx context.Context, pin *dom.Pin) error {
	if !pin.Held() {
		return nil
	}
	d, err := pin.Stat(ctx, false)
	s.add(&Sizes{Size: d.Size, Blocks: d.Blocks(), Mtime: d.Mtime, Ctime: d.Mtime, Held: true})
	return err
}

// seekHead is the first byte of the head from off on that is data, or in a hole; extent.EOF for none.
func (p *pins) seekHead(ctx context.Context, off uint64, hole bool) (uint64, error) {
	if !p.usesHead {
		return extent.EOF, nil
	}
	d, err := p.head.Stat(ctx, false)
	if at := d.Present.Next(off, !hole); at < p.v.headEnd {
		return at, err
	}
	return extent.EOF, err
}

// fallocateHead does the head's part of Fallocate. The MDT keeps nothing behind the head's last byte, so with KeepSize no space is set aside there.
func (p *pins) fallocateHead(mode uint32, e extent.Extent, mtime attr.Time) error {
	if !p.usesHead {
		return nil
	}
	ctx, s := context.Background(), dom.Source{Holder: p.v.f, Mtime: mtime, Exempt: mode&Exempt != 0}
	e.End = min(e.End, p.v.headEnd)
	if mode&(PunchHole|ZeroRange) != 0 {
		if err := p.head.Punch(ctx, e, s); err != nil || mode&PunchHole != 0 {
			return err
		}
	}
	if mode&KeepSize != 0 {
		d, err := p.head.Stat(ctx, true)
		if err != nil {
			return err
		}
		e.End = min(e.End, d.Size)
	}
	return p.head.Allocate(ctx, e, s)
}
