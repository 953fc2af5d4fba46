package lov

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/dom"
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
	whole   bool
	bands   []*band
	objects []*osc.Object // of all bands, stripe after stripe; a place here is an object's tag
	// head has the bytes up to headEnd; nil and 0 where the MDT has none.
	head    *dom.Object
	headEnd uint64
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

// firstView is memory for a view with one band, and for the list of one object.
type firstView struct {
	view    view
	band    band
	bands   [1]*band
	objects [1]*osc.Object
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
	if v.headEnd = l.OnMDT(); v.headEnd > 0 {
		if f.head == nil {
			f.head = f.set.heads.Open(f.fid)
		}
		v.head = f.head
		f.locked.Store(true)
	}
	v.f, v.layout, v.whole = f, l, whole(l)
	n := 0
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
			v.objects = append(v.objects, &b.objects[k])
		}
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

// usable reports whether object i has its OST.
func (v *view) usable(i int) bool {
	if v.missing.Load() == 0 {
		return true
	}
	v.f.objMu.Lock()
	defer v.f.objMu.Unlock()
	return v.objects[i].Ready()
}

// object gives the object of a component's stripe.
func (v *view) object(c *layout.Component, s layout.StripeIndex) *osc.Object {
	return v.objects[v.tag(c, s)]
}

// tag gives the number of that object.
func (v *view) tag(c *layout.Component, s layout.StripeIndex) int {
	tag := int(s)
	for i := range v.layout.Components {
		if &v.layout.Components[i] == c {
			break
		}
		tag += len(v.layout.Components[i].Stripes)
	}
	return tag
}

// eachCut calls fn with each object's size in a file of size bytes without holes, and how many bytes of the file are in it: in front of
// a later component's first byte there is nothing.
func (v *view) eachCut(size uint64, fn func(i int, cut, data uint64)) {
	i := 0
	for k := range v.layout.Components {
		c := &v.layout.Components[k]
		for s := range c.Stripes {
			s := layout.StripeIndex(s)
			cut := c.ObjectSize(s, size)
			fn(i, cut, cut-min(cut, c.ObjectExtent(s, c.Extent).Start))
			i++
		}
	}
}

// each calls fn for every object, in parallel, started in ascending order, and returns the error of the lowest stripe.
func (v *view) each(fn func(i int, c *layout.Component, s layout.StripeIndex) error) error {
	if len(v.objects) == 0 {
		return nil
	}
	if len(v.objects) == 1 {
		for i := range v.layout.Components {
			if c := &v.layout.Components[i]; len(c.Stripes) == 1 {
				return fn(0, c, 0)
			}
		}
	}
	errs := make([]error, len(v.objects))
	slots := make(chan struct{}, parallelMax)
	var g sync.WaitGroup
	tag := 0
	for i := range v.layout.Components {
		c := &v.layout.Components[i]
		for s := range c.Stripes {
			slots <- struct{}{}
			i := tag
			g.Go(func() {
				errs[i] = fn(i, c, layout.StripeIndex(s))
				<-slots
			})
			tag++
		}
	}
	g.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
