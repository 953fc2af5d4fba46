package lov

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// view is a layout with its objects. It does not change: for another layout the File makes another view, and what is in both keeps its
// objects, with what is dirty and known of them.
type view struct {
	f      *File
	layout *layout.Layout
	// whole says that every byte which the file can ever have has its object, so that nobody gives it more.
	whole bool
	bands []*band
	// objects are in the order of locking: the stripes of all bands, then the prefix. stripes is the first part.
	objects, stripes []slot
	// prefixEnd is behind the bytes of the prefix; 0 for a file without one.
	prefixEnd uint64
	// missing counts objects whose OST was not in the set yet.
	missing atomic.Int32
}

// band is a component with its objects, in stripe order. It is the osc.Holder of these, whose tags are the numbers of their stripes. A
// component may grow in later views, at the cost of a reserve: then c still has the extent that it began with.
type band struct {
	f       *File
	c       *layout.Component
	objects []osc.Object
}

// left reports whether a whole view is not the file's any more: its calls are not waited for before they are inside, and begin again when
// they have met that.
func (v *view) left() bool { return v.whole && v.f.view.Load() != v }

// errLeft ends a call that has not begun to do anything.
var errLeft = status.Errorf(status.Again, "lov: the layout has changed")

// firstView is memory for a view with one band, and for the slots of a stripe and a prefix.
type firstView struct {
	view    view
	band    band
	bands   [1]*band
	objects [2]slot
}

// WriteFailed implements osc.Holder.
func (b *band) WriteFailed(err error) { b.f.WriteFailed(err) }

// Unsure implements osc.Holder.
func (b *band) Unsure() { b.f.Unsure() }

// Written grows the size to what an interrupted write reached after all. It implements osc.Holder.
func (b *band) Written(stripe int, end uint64) {
	b.f.grow(b.c.FileSize(layout.StripeIndex(stripe), end))
}

// viewLocked makes a view of l, which must not change any more, with the objects that the present view has too.
// Precondition: f.objMu is held.
func (f *File) viewLocked(l *layout.Layout) *view {
	old, v := f.view.Load(), &f.first.view
	if old == nil {
		v.bands, v.objects = f.first.bands[:0], f.first.objects[:0]
	} else {
		v = new(view)
	}
	v.f, v.layout, v.whole, v.prefixEnd = f, l, whole(l), l.OnMDT()
	n := 1 // for a prefix
	for i := range l.Components {
		n += len(l.Components[i].Stripes)
	}
	v.objects = slices.Grow(v.objects, n)
	for i := range l.Components {
		c := &l.Components[i]
		if len(c.Stripes) == 0 {
			continue
		}
		b := old.same(c)
		if b == nil {
			if b = &f.first.band; old != nil || len(v.bands) > 0 {
				b = new(band)
			}
			b.f, b.c, b.objects = f, keeping(l, c), make([]osc.Object, len(c.Stripes))
		}
		v.bands = append(v.bands, b)
		for k := range b.objects {
			v.objects = append(v.objects, slot{object: stripeObject{&b.objects[k]}, stripe: &b.objects[k], c: c, s: layout.StripeIndex(k), tag: len(v.objects)})
		}
	}
	v.stripes = v.objects
	if v.prefixEnd > 0 {
		if f.dom.Object == nil {
			f.dom = domObject{Object: f.set.dom.Open(f.fid), holder: f}
		}
		v.objects = append(v.objects, slot{object: &f.dom, c: &l.Components[0], tag: len(v.objects)})
		f.locked.Store(true)
	}
	v.findLocked()
	return v
}

// whole reports whether every byte of any file with this layout has an object.
func whole(l *layout.Layout) bool {
	n := len(l.Components)
	return n > 0 && l.Components[n-1].Extent.End == extent.EOF && l.Missing(extent.Extent{End: extent.EOF}) == 0
}

// keeping is c as its objects keep it: for as long as there are reserves, any byte may come to lie on them.
func keeping(l *layout.Layout, c *layout.Component) *layout.Component {
	for i := range l.Components {
		if l.Components[i].Flags&layout.FlagExtension != 0 {
			wide := *c
			wide.Extent = extent.Extent{End: extent.EOF}
			return &wide
		}
	}
	return c
}

// same finds the band of a component that has the same objects; nil for none.
func (v *view) same(c *layout.Component) *band {
	if v == nil || len(c.Stripes) == 0 {
		return nil
	}
	for _, b := range v.bands {
		if b.c.StripeSize == c.StripeSize && slices.Equal(b.c.Stripes, c.Stripes) {
			return b
		}
	}
	return nil
}

// findLocked makes the objects whose OST is known.
// Precondition: f.objMu is held.
func (v *view) findLocked() {
	n := int32(0)
	for _, b := range v.bands {
		for s, stripe := range b.c.Stripes {
			o := &b.objects[s]
			if o.Ready() {
				continue
			}
			c := v.f.set.Get(stripe.OST)
			if c == nil {
				n++
				continue
			}
			o.Init(c, osc.ObjectConfig{ID: stripe.Object, File: v.f.fid, Stripe: uint32(s), Component: b.c, Tag: s, Holder: b, Owner: v.f.owner, Job: &v.f.job,
				Permits: &v.f.permits})
			if c.Locked() {
				v.f.locked.Store(true)
			}
		}
	}
	v.missing.Store(n)
}

// ready returns an error of kind IO when an OST of the file is not in the set.
func (v *view) ready() error {
	if v.missing.Load() == 0 {
		return nil
	}
	v.f.objMu.Lock()
	defer v.f.objMu.Unlock()
	v.findLocked()
	if n := v.missing.Load(); n != 0 {
		return fmt.Errorf("lov: %v: %d of its objects are on OSTs that the configuration does not have: %w", v.f.fid, n, status.IO)
	}
	return nil
}

// usable reports whether an object has its server. Nothing was written to a stripe whose OST this mount does not know.
func (v *view) usable(sl *slot) bool {
	if v.missing.Load() == 0 || sl.stripe == nil {
		return true
	}
	v.f.objMu.Lock()
	defer v.f.objMu.Unlock()
	return sl.stripe.Ready()
}

// usableStripes iterates over the stripes that have their OST.
func (v *view) usableStripes(yield func(*osc.Object) bool) {
	for i := range v.stripes {
		if sl := &v.stripes[i]; v.usable(sl) && !yield(sl.stripe) {
			return
		}
	}
}

// slot returns the slot of stripe s of a component, or that of the prefix for its component.
func (v *view) slot(c *layout.Component, s layout.StripeIndex) *slot {
	if len(c.Stripes) == 0 {
		return &v.prefix()[0]
	}
	tag := int(s)
	for i := range v.layout.Components {
		if &v.layout.Components[i] == c {
			break
		}
		tag += len(v.layout.Components[i].Stripes)
	}
	return &v.objects[tag]
}

// chunks is layout.Layout.Chunks, with the part that lies in the prefix as the first chunk.
func (v *view) chunks(off uint64, n int, fn func(layout.Chunk) bool) uint64 {
	first := uint64(v.inPrefix(off, n))
	if first > 0 && !fn(layout.Chunk{Component: v.prefix()[0].c, FileOffset: off, ObjectOffset: off, Len: first}) {
		return first
	}
	return first + v.layout.Chunks(off+first, uint64(n)-first, fn)
}

// eachCut calls fn with each stripe's size in a file of size bytes without holes, and how many bytes of the file are in it: in front of
// a later component's first byte there is nothing.
func (v *view) eachCut(size uint64, fn func(i int, cut, data uint64)) {
	for i := range v.stripes {
		sl := &v.stripes[i]
		cut := sl.sizeAt(size)
		fn(i, cut, cut-min(cut, sl.extentOf(sl.c.Extent).Start))
	}
}
