package lov

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/osc"
)

// AddMDT lets the set's files have DoM components, and returns the set that caches these. The caller closes it.
// Precondition: no file is open.
func (s *Set) AddMDT(m *mdc.MDC, locks *lockcache.Cache) *dom.Set {
	s.mdc = m
	s.dom = dom.NewSet(m, locks, &s.kernel)
	return s.dom
}

// Cargo is the dirty data of the DoM component, for the report of a close; nil if the file has no such component.
func (f *File) Cargo() mdc.Cargo {
	if f.view.Load().prefixEnd == 0 {
		return nil
	}
	return f.dom.Object
}

// AllOnMDT reports whether the DoM component is the file's only object.
func (f *File) AllOnMDT() bool {
	v := f.view.Load()
	return v.prefixEnd > 0 && len(v.objects) == 1
}

// HeadBlocks is the space that the DoM component takes, in units of 512 bytes. Usage does not count it, because the MDT adds it to what is reported.
func (f *File) HeadBlocks() uint64 {
	if f.view.Load().prefixEnd == 0 {
		return 0
	}
	return f.dom.Blocks()
}

// domObject is the object of a DoM component. One inode lock covers all of it, and the reply to a read brings all its bytes and its size.
type domObject struct {
	*dom.Object
	holder dom.Holder
}

func (o *domObject) tryLock(mode ldlm.Mode, sp *span) bool { return o.TryLock(mode, &sp.pin.dom) }

func (o *domObject) lock(ctx context.Context, a osc.Ask, sp *span) error {
	var leaving ldlm.Mode // A lock that is being revoked serves the calls whose pages the revocation waits for.
	if a.Mapped {
		leaving = ldlm.PW | ldlm.PR
	} else if a.Paged {
		leaving = ldlm.PW | a.Mode
	}
	if a.Held && !a.Mapped {
		return o.LockForHeldRead(ctx, a.Mode, leaving, &sp.pin.dom)
	}
	return o.Lock(ctx, a.Mode, leaving, &sp.pin.dom)
}

func (o *domObject) read(ctx context.Context, sp *span, b []byte, off uint64, paged bool) (uint64, error) {
	if paged {
		sp.pin.dom.Touch(off + uint64(len(b)))
	}
	return sp.pin.dom.Read(ctx, b, off)
}

func (o *domObject) write(ctx context.Context, sp *span, w writing, c layout.Chunk, b []byte) (int, error) {
	if e := w.pages.Intersect(extent.Extent{Start: c.FileOffset, End: c.FileOffset + uint64(len(b))}); !e.Empty() {
		sp.pin.dom.Touch(e.End)
	}
	return sp.pin.dom.Write(ctx, b, c.ObjectOffset, dom.Source{Holder: o.holder, Mtime: w.mtime, Through: w.through, Exempt: w.exempt})
}

func (o *domObject) seek(ctx context.Context, sp *span, off uint64, hole bool) (uint64, bool, error) {
	d, err := sp.pin.dom.Stat(ctx, false)
	at := d.Present.Next(off, !hole)
	return at, at < sp.c.Extent.End, err
}

func (o *domObject) truncate(sp *span, mtime attr.Time) error {
	return sp.pin.dom.Cut(context.Background(), sp.e.Start, dom.Source{Holder: o.holder, Mtime: mtime})
}

// fallocate reserves no space behind the component's last byte with KeepSize, because the MDT stores nothing there.
func (o *domObject) fallocate(sp *span, mode uint32, mtime attr.Time) error {
	ctx, p, e := context.Background(), &sp.pin.dom, sp.e
	source := dom.Source{Holder: o.holder, Mtime: mtime, Exempt: mode&Exempt != 0}
	if mode&(PunchHole|ZeroRange) != 0 {
		if err := p.Punch(ctx, e, source); err != nil || mode&PunchHole != 0 {
			return err
		}
	}
	if mode&KeepSize != 0 {
		d, err := p.Stat(ctx, true)
		if err != nil {
			return err
		}
		e.End = min(e.End, d.Size)
	}
	return p.Allocate(ctx, e, source)
}

func (o *domObject) fileSize(ctx context.Context, sp *span) (uint64, error) {
	d, err := sp.pin.dom.Stat(ctx, true) // The append needs the bytes next, and one request brings both.
	return d.Size, err
}

func (o *domObject) glimpse(ctx context.Context, sp *span) (Sizes, error) {
	d, err := sp.pin.dom.Stat(ctx, false)
	return Sizes{Size: d.Size, Blocks: d.Blocks(), Mtime: d.Mtime, Ctime: d.Mtime, Held: true}, err
}

func (o *domObject) dirty() bool { return o.Dirty() }

func (o *domObject) flush(ctx context.Context, mode flushMode) error {
	switch mode {
	case flushWait:
		return o.Flush(ctx)
	case flushInline:
		if o.Dirty() {
			return o.FlushInline(ctx)
		}
	case flushBackground:
		o.StartFlush()
	case flushVisible:
		return o.Announce(ctx)
	}
	return nil
}
