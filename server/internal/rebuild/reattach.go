package rebuild

import (
	"cmp"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file decides which kept objects a file takes back. It does no I/O.

// orphan is a kept object that names a file.
type orphan struct {
	layout.Stripe
	objectState
	index     layout.StripeIndex
	placement *wirepb.Placement // nil if it has none
}

// fits reports whether the orphan has the offsets of the file's component i.
func (o orphan) fits(l *layout.Layout, i int) bool {
	c, p := &l.Components[i], o.placement
	extensible := i+1 < len(l.Components) && l.Components[i+1].Flags&layout.FlagExtension != 0
	sameEnd := p.End == c.Extent.End || (extensible && p.End > c.Extent.End)
	sameStripes := p.StripeSize == c.StripeSize && int(p.StripeCount) == len(c.Stripes)
	return sameEnd && sameStripes && max(p.Start, l.OnMDT()) == c.Extent.Start
}

// writtenSince reports whether the orphan may have other data than the file had in the MDT's state.
func (o orphan) writtenSince(file *heal.File) bool {
	p := o.placement
	return p.Mtime != file.Mtime.Go().UnixNano() || o.mtime.Go().UnixNano() > max(p.Mtime, p.Ctime)
}

// overtaken reports whether the file may have been written without the orphan, as after a restore.
func (o orphan) overtaken(file *heal.File) bool {
	p := o.placement
	return file.Mtime.Go().UnixNano() != p.Mtime && file.Mtime != o.mtime && file.Ctime.Go().UnixNano() > p.Ctime
}

// hasHistoryOf reports whether the orphan has the history that the file's snapshots read. A rebuild or a move passes
// that on, and states the file's data ID. A migration does neither. An equal ctime rules a migration out too. That
// serves objects of 0.3.0, which state no data ID, and files whose data ID an earlier reattachment has changed.
func (o orphan) hasHistoryOf(file *heal.File) bool {
	if id, err := fid.FromKey(o.placement.DataId); err == nil && id == file.DataID {
		return true
	}
	return o.placement.Ctime == file.Ctime.Go().UnixNano()
}

// reattachment is all that decides about one file.
type reattachment struct {
	file *heal.File
	// states has the file's objects and the orphans, except those whose OSTs are out of reach.
	states map[layout.Stripe]objectState
	// orphans have complete placements.
	orphans []orphan
	// givenUp are the OSTs that are out of reach and deactivated.
	givenUp []layout.OSTIndex
}

func (r reattachment) isGivenUp(ost layout.OSTIndex) bool { return slices.Contains(r.givenUp, ost) }

func (r reattachment) present(c layout.Copy) bool {
	state, known := r.states[c.Stripe]
	return known && !state.missing
}

func (r reattachment) usable(c layout.Copy) bool { return inSync(c) && r.present(c) }

// whole reports whether every stripe has a usable copy.
func (r reattachment) whole(l *layout.Layout) bool {
	for s := range stripesOf(l) {
		if !slices.ContainsFunc(s.copies, r.usable) {
			return false
		}
	}
	return hasAllSets(l, r.present)
}

// plan returns the file's new layout, and the orphans in it.
func (r reattachment) plan() (layout.Layout, []orphan) {
	readable := r.whole(&r.file.Layout)
	r.orphans = slices.DeleteFunc(slices.Clone(r.orphans), func(o orphan) bool {
		// A rename or a chmod moves the ctime too, and must not cost a file its only copy.
		return o.overtaken(r.file) && (readable || r.file.Mtime.Compare(o.mtime) > 0)
	})
	l := r.file.Layout.Clone()
	taken := r.fill(&l)
	if r.whole(&l) {
		return l, taken
	}
	if migrated, ok := r.migratedLayout(); ok {
		taken := r.fill(&migrated)
		if r.whole(&migrated) && migrated.Check() == nil {
			return migrated, taken
		}
	}
	return l, taken
}

// fill adds the orphans that fit to l, the newest first.
func (r reattachment) fill(l *layout.Layout) (taken []orphan) {
	slices.SortStableFunc(r.orphans, func(a, b orphan) int { return b.mtime.Compare(a.mtime) })
	for _, o := range r.orphans {
		for i := range l.Components {
			if c := &l.Components[i]; o.fits(l, i) && int(o.index) < len(c.Stripes) && r.attach(c, o) {
				taken = append(taken, o)
				l.Gen = max(l.Gen, o.fence)
			}
		}
	}
	taken = append(taken, r.attachParity(l)...)
	l.Simplify()
	l.Unsettled = l.HasCopies()
	return taken
}

// attach gives an orphan the place of a copy that is gone or older, and reports whether there is one.
func (r reattachment) attach(c *layout.Component, o orphan) bool {
	if c.Seal != nil {
		return r.attachShard(c, o)
	}
	c.Expand()
	s := stripe{c, o.index, c.Mirrors, c.CopiesOf(o.index)}
	usable := s.filter(r.usable)
	if r.file.Writers && len(usable) > 0 { // The orphan would lack what they write.
		return false
	}
	older := func(c layout.Copy) bool { return r.present(c) && r.states[c.Stripe].mtime.Compare(o.mtime) < 0 }
	mirror, ok := r.vacancy(s, o, older)
	if !ok {
		return false
	}
	added := layout.Copy{Stripe: o.Stripe, Index: o.index, Mirror: mirror}
	if slices.ContainsFunc(usable, func(c layout.Copy) bool { return r.states[c.Stripe].mtime.Compare(o.mtime) > 0 }) {
		added.State = layout.Stale
	} else {
		c.Stripes[o.index] = o.Stripe
	}
	for i, listed := range s.copies {
		if older(listed) {
			s.copies[i].State = layout.Stale
		}
	}
	c.Copies = slices.DeleteFunc(c.Copies, func(c layout.Copy) bool {
		return c.Index == o.index && (c.Mirror == mirror || r.states[c.Stripe].missing)
	})
	c.Copies = append(c.Copies, added)
	c.Arrange()
	return true
}

// vacancy returns the mirror whose copies of a stripe an orphan replaces at the least loss.
func (r reattachment) vacancy(s stripe, o orphan, older func(layout.Copy) bool) (mirror uint16, ok bool) {
	missing := func(c layout.Copy) bool { return r.states[c.Stripe].missing }
	// A copy out of reach may be the newest, unless the orphan was made to replace it.
	replaced := func(c layout.Copy) bool {
		return missing(c) || (!r.present(c) && uint32(c.Mirror) == o.placement.Mirror)
	}
	outdated := func(c layout.Copy) bool { return replaced(c) || older(c) }
	for _, mayGo := range []func(layout.Copy) bool{replaced, outdated} {
		for _, m := range s.mirrors {
			blocked := slices.ContainsFunc(s.copies, func(c layout.Copy) bool {
				if c.Mirror == m.ID {
					return !mayGo(c)
				}
				return c.OST == o.OST && !missing(c)
			})
			if !blocked && (!ok || uint32(m.ID) == o.placement.Mirror) {
				mirror = m.ID
				ok = true
			}
		}
		if ok {
			break
		}
	}
	return mirror, ok
}

// migratedLayout makes a layout without copies from the newest placements. The file keeps its DoM component: offsets
// in objects count from the file's start, so a component can begin later than it did.
func (r reattachment) migratedLayout() (l layout.Layout, ok bool) {
	byAge := slices.SortedFunc(slices.Values(r.orphans), func(a, b orphan) int {
		return cmp.Compare(b.placement.Ctime, a.placement.Ctime)
	})
	end := r.file.Layout.OnMDT()
	var parts []*wirepb.Placement
	var stripes, needed uint32
	for _, o := range byAge {
		p := o.placement
		if slices.ContainsFunc(parts, func(q *wirepb.Placement) bool { return p.Start < q.End && q.Start < p.End }) {
			continue
		}
		if p.OnMdt > end || p.StripeCount > layout.MaxStripes || p.MirrorCount > layout.MaxMirrors {
			return l, false // The first: the bytes in between were on the lost MDT alone.
		}
		parts = append(parts, p)
		stripes += p.StripeCount
		needed = max(needed, p.FileStripes)
	}
	if stripes == 0 || stripes < needed { // An absent component would read as a hole.
		return l, false
	}
	l.Gen = r.file.Layout.Gen
	if end > 0 {
		l.Components = append(l.Components, r.file.Layout.Components[0])
	}
	extend := func(to uint64, like *wirepb.Placement) *layout.Component {
		l.Change()
		c := layout.Plain(like.StripeCount, like.StripeSize).Components[0]
		c.ID = l.Gen
		c.Extent = extent.Extent{Start: end, End: to}
		c.Mirrors = layout.NewMirrors(max(int(like.MirrorCount), 1))
		l.Components = append(l.Components, c)
		end = to
		return &l.Components[len(l.Components)-1]
	}
	slices.SortFunc(parts, func(p, q *wirepb.Placement) int { return cmp.Compare(p.Start, q.Start) })
	for _, p := range parts {
		if p.Start > end {
			extend(p.Start, p)
		}
		if p.End > end {
			c := extend(p.End, p)
			c.Flags |= layout.FlagInit
			c.Stripes = make([]layout.Stripe, p.StripeCount)
		}
	}
	if end != extent.EOF {
		extend(extent.EOF, parts[len(parts)-1])
	}
	return l, true
}
