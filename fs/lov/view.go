package lov

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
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
	// volatile says that its objects are right only while the layout's lock is held, since the MDT replaces the copies of
	// a mirrored stripe by itself. Such a view is never whole.
	volatile bool
	// hasSeal says that a component must not be written.
	hasSeal bool
	// members are those of all stripes.
	members []*member
	// objects are in the order of locking: the stripes of all components, then the prefix. stripes is the first part.
	objects, stripes []slot
	// prefixEnd is behind the bytes of the prefix; 0 for a file without one.
	prefixEnd uint64
	// missing counts members whose OST was not in the set yet.
	missing atomic.Int32
}

// left reports whether a whole view is not the file's any more: its calls are not waited for before they are inside, and begin again when
// they have met that.
func (v *view) left() bool { return v.whole && v.f.view.Load() != v }

// errLeft ends a call that has not begun to do anything.
var errLeft = status.Errorf(status.Again, "lov: the layout has changed")

// replaced reports whether the file has taken over another layout, as it can under a call that Expire has not waited for. The call's write locks
// may then be those of the newer generation, which a layout fence admits, while it does not know all copies.
func (v *view) replaced() bool { return v.f.view.Load().layout.Gen != v.layout.Gen }

// viewParts is what a File keeps for the making of its views. It is guarded by File.objMu.
type viewParts struct {
	// first is the memory of the view that a file begins with.
	first firstView
	// dom is set once, before the first view with a DoM component.
	dom    domObject
	closed bool
}

// close ends the use of the parts. It may be repeated.
func (p *viewParts) close() {
	if p.dom.Object != nil && !p.closed {
		p.dom.Close()
	}
	p.closed = true
}

// checkKinds refuses a layout with a kind of object that the set cannot make.
func (s *Set) checkKinds(id fid.FID, l *layout.Layout) error {
	if l.OnMDT() > 0 && s.dom == nil {
		return status.Errorf(status.Invalid, "lov: %v has bytes on the MDT, and the set has none", id)
	}
	if l.Mirrored() && s.copies == nil {
		return status.Errorf(status.Invalid, "lov: %v is mirrored, and the set has no MDT", id)
	}
	if l.HasCode() && s.codes == nil {
		return status.Errorf(status.Invalid, "lov: %v has an erasure code, and the set has no MDT", id)
	}
	return nil
}

// firstView is memory for a view with one stripe and a prefix.
type firstView struct {
	view    view
	members [1]*member
	objects [2]slot
}

// viewLocked makes a view of l, which must not change any more, with the objects that the present view has too.
// Precondition: f.objMu is held.
func (f *File) viewLocked(l *layout.Layout) *view {
	old, v := f.view.Load(), &f.first.view
	if old == nil {
		v.members, v.objects = f.first.members[:0], f.first.objects[:0]
	} else {
		v = new(view)
	}
	v.f, v.layout, v.whole, v.prefixEnd = f, l, whole(l), l.OnMDT()
	stripes, copies := 0, 0
	for i := range l.Components {
		stripes, copies = stripes+len(l.Components[i].Stripes), copies+len(l.Components[i].Copies)
	}
	v.objects, v.members = slices.Grow(v.objects, stripes+1), slices.Grow(v.members, stripes+copies)
	v.volatile = copies > 0
	if v.volatile {
		v.hasSeal = l.HasSeal()
		f.locked.Store(true)
	}
	known := old.byObject()
	for i := range l.Components {
		if c := &l.Components[i]; c.Coded() {
			v.addCoded(c, known)
		} else if len(c.Stripes) > 0 {
			v.addStripes(c, known)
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
	return n > 0 && l.Components[n-1].Extent.End == extent.EOF && l.Missing(extent.Extent{End: extent.EOF}) == 0 && !l.HasCopies()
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

// byObject returns the members that can pass to another view. v may be nil.
func (v *view) byObject() map[layout.Stripe]*member {
	if v == nil || len(v.members) == 0 {
		return nil
	}
	known := make(map[layout.Stripe]*member, len(v.members))
	for _, m := range v.members {
		if !m.Excused() {
			known[m.at] = m
		}
	}
	return known
}

// addStripes adds the slots of a component, with those members that are known already.
func (v *view) addStripes(c *layout.Component, known map[layout.Stripe]*member) {
	kept := keeping(v.layout, c)
	for k, primary := range c.Stripes {
		sl := slot{c: c, s: layout.StripeIndex(k), tag: len(v.objects)}
		if len(c.Copies) == 0 {
			only := stripeObject{v.addMember(kept, sl.s, primary, known)}
			only.belongTo(nil)
			sl.object = only
			sl.striped = only
			sl.single = &only.Object
		} else {
			copies := &mirror{v: v}
			for _, o := range c.CopiesOf(sl.s) {
				if o.State != layout.Stale {
					copies.add(v.addMember(kept, sl.s, o.Stripe, known), c, o)
				}
			}
			for _, m := range copies.members { // Last, since a member's OSC may read its mirror from now on.
				m.belongTo(copies)
			}
			sl.object = copies
			sl.striped = copies
		}
		v.objects = append(v.objects, sl)
	}
}

// addMember adds the member of an object, which is a new one unless it is known.
func (v *view) addMember(c *layout.Component, s layout.StripeIndex, at layout.Stripe, known map[layout.Stripe]*member) *member {
	m := known[at]
	if m == nil {
		m = &member{f: v.f, c: c, s: s, at: at}
	}
	v.members = append(v.members, m)
	return m
}

// findLocked makes the objects whose OST is known, and returns how many stripes of one copy are left without.
// Precondition: f.objMu is held.
func (v *view) findLocked() (needed int) {
	f, missing := v.f, int32(0)
	for _, m := range v.members {
		if m.found.Load() {
			continue
		}
		c := f.set.Get(m.at.OST)
		if c == nil {
			missing++
			if !m.isCopy() && !m.isShard.Load() {
				needed++
			}
			continue
		}
		m.Init(c, osc.ObjectConfig{ID: m.at.Object, File: f.fid, Stripe: uint32(m.s), Component: m.c, Holder: m, Owner: f.owner, Job: &f.job, Permits: &f.permits})
		if m.found.Store(true); c.Locked() {
			f.locked.Store(true)
		}
	}
	v.missing.Store(missing)
	return needed
}

// ready returns an error of kind IO when an OST of the file is not in the set.
func (v *view) ready() error {
	if v.missing.Load() == 0 {
		return nil
	}
	v.f.objMu.Lock()
	defer v.f.objMu.Unlock()
	if n := v.findLocked(); n != 0 {
		return fmt.Errorf("lov: %v: %d of its objects are on OSTs that the configuration does not have: %w", v.f.fid, n, status.IO)
	}
	return nil
}

// usableStripes iterates over the objects of all stripes, but for copies that were given up. Nothing was written to one whose OST this mount does
// not know.
func (v *view) usableStripes(yield func(*osc.Object) bool) {
	for _, m := range v.members {
		if m.found.Load() && !m.Excused() && !yield(&m.Object) {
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

// recalled reports whether the layout may have changed since the view was made.
func (l *following) recalled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.from != nil && !l.sure
}
