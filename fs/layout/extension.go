package layout

import (
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// Self-extending layouts (lfs setstripe -z). A component with FlagExtension is a reserve: it never has objects, and its StripeSize is the step by which the
// component before it grows into it. So a file moves on to other OSTs when those that it has run short of space.

// Stretch prepares the layout for a write to e: reserves that e touches give the component before them the bytes up to e's end, in whole steps. If that
// component's OSTs have no room for so much, the component behind the reserve takes over from there; without one a new component follows, alike, on OSTs
// that are still to be chosen. room is asked about components with objects. It reports whether anything has changed; if so, it is a new generation.
func (l *Layout) Stretch(e extent.Extent, room func(c *Component, more uint64) bool) (changed bool) {
	for i := 1; i < len(l.Components); i++ {
		reserve := &l.Components[i]
		if reserve.Flags&FlagExtension == 0 || !reserve.Extent.Overlaps(e) {
			continue
		}
		if !l.Components[i-1].Code.IsZero() {
			l.Change() // Each new component needs an ID.
			l.followCoded(i)
			changed = true
			continue
		}
		if !changed {
			l.Change()
			changed = true
		}
		grown, step := &l.Components[i-1], reserve.StripeSize
		upto, more := reserve.Extent.End, step
		if e.End < min(upto, 1<<63) { // else to the end, wherever that is going to be
			upto = min(upto, grown.Extent.End+(e.End-grown.Extent.End+step-1)/step*step)
			more = upto - grown.Extent.End
		}
		last := i == len(l.Components)-1
		switch {
		case len(grown.Stripes) == 0 || room(grown, more) || last && len(l.Components) == MaxComponents:
			grown.Extent.End = upto
		case last:
			next := *grown
			next.ID, next.Flags, next.StripeOffset = l.Gen, grown.Flags&FlagsOfUsers, OffsetAny
			next.Wanted, next.Stripes, next.Copies, next.Mirrors = nil, nil, nil, slices.Clone(grown.Mirrors)
			next.Extent = extent.Extent{Start: grown.Extent.End, End: upto}
			l.Components = slices.Insert(l.Components, i, next)
			i++
		default:
			l.Components[i+1].Extent.Start = grown.Extent.End
			upto = reserve.Extent.End
		}
		l.Components[i].Extent.Start = upto
		if l.Components[i].Extent.Empty() {
			l.Components = slices.Delete(l.Components, i, i+1)
			i-- // What comes here now may be a reserve of the one that took over.
		}
	}
	return changed
}

// checkReserve refuses a reserve that nothing can grow into, or by no step.
func (l *Layout) checkReserve(i int) error {
	c := &l.Components[i]
	if i == 0 || l.Components[i-1].Flags&FlagExtension != 0 || l.Components[i-1].Pattern == OnMDT {
		return status.Errorf(status.Invalid, "layout: component %d is an extension, and there is none on OSTs before it that can be extended", i)
	}
	if c.StripeSize == 0 || len(c.Stripes) > 0 || c.Flags&FlagInit != 0 {
		return status.Errorf(status.Invalid, "layout: component %d is an extension by %d bytes, with %d objects", i, c.StripeSize, len(c.Stripes))
	}
	return nil
}
