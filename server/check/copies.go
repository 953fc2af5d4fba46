package check

import (
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/mdt"
)

// addDamage adds the finding about an object's bytes. x is nil if no file lists the object. Whether a copy's damage is a loss is decided with its file.
func (r *round) addDamage(x *ref, i *issue) {
	if x == nil || x.flags&refCopy == 0 {
		r.add(i)
		return
	}
	r.damagedCopies[x] = append(r.damagedCopies[x], i)
}

// look reports whether a copy is there, and whether it is sound too. One on an OST that is not being checked counts as both.
func (r *round) look(c layout.Copy) (there, sound bool) {
	o := r.osts[c.OST]
	if o == nil || o.side == nil {
		exists := r.known == nil || r.known[c.OST]
		return exists, exists
	}
	x := o.find(c.Object.ID)
	there = x != nil && x.flags&refThere != 0
	return there, there && len(r.damagedCopies[x]) == 0 && x.flags&refOutdated == 0
}

// copyOf judges the loss or damage of one among the copies of a stripe. It reports whether the rules for any object apply too: they make a missing
// object anew, which would pass for an empty copy that is in sync, and be copied over the others.
func (r *round) copyOf(f *mdt.File, c layout.Copy, copies []layout.Copy) bool {
	o := r.osts[c.OST]
	there, sound := r.look(c)
	if sound {
		return true
	}
	covered := c.State != layout.InSync || r.whole(copies)
	r.reportDamage(o.find(c.Object.ID), covered)
	i := badCopy(f, o, c)
	switch {
	case c.State != layout.InSync: // Nobody reads it, and the mover has it queued.
	case covered && f.Compare:
		r.summary.Waiting++
	case covered:
		i.finding.Detail = fmt.Sprintf("stripe %d of mirror %d is missing, damaged or of the wrong size; another copy has its bytes", c.Index, c.Mirror)
		r.addForHealer(i)
	case there || !slices.ContainsFunc(copies, func(other layout.Copy) bool { there, _ := r.look(other); return there }):
		return true
	default:
		i.finding.Kind = KindMissingObject
		i.finding.Lost = true
		i.finding.Detail = fmt.Sprintf("stripe %d of mirror %d is not there, and the other copies are stale or damaged", c.Index, c.Mirror)
		r.add(i)
	}
	return there
}

// reportDamage adds the findings about an object's bytes that have waited for its file. covered says that other objects make up for them.
func (r *round) reportDamage(x *ref, covered bool) {
	for _, i := range r.damagedCopies[x] {
		i.finding.Lost = !covered
		if !covered || i.fix != nil { // The fix tells the OST which blocks the mover has to rewrite.
			r.add(i)
		}
	}
}

// badCopy returns the issue of a copy or a shard that is not sound, without a detail.
func badCopy(f *mdt.File, o *ostRound, c layout.Copy) *issue {
	return &issue{key: fmt.Sprintf("copy %s %v %v", o.side.name, c.Object, f.FID), settled: true, f: f.FID,
		finding: Finding{Kind: KindBadCopy, Target: o.side.name, FID: f.FID.String(), Object: objectText(c.Object)}}
}

// addForHealer adds an issue whose repair is to queue its file.
func (r *round) addForHealer(i *issue) {
	problem := &mdt.Problem{Kind: KindBadCopy, FID: i.f}
	i.order = fileOrder(KindBadCopy, i.f)
	i.fix = func(p *repairer) (string, error) { return p.mdt.Fix(p.ctx, problem) }
	r.add(i)
}

// whole reports whether every block of a stripe is sound in one of its copies in sync.
func (r *round) whole(copies []layout.Copy) bool {
	everything := []extent.Extent{{End: extent.EOF}}
	lacking := everything
	for _, c := range copies {
		there, sound := r.look(c)
		if c.State != layout.InSync || !there {
			continue
		}
		if sound {
			return true
		}
		x := r.osts[c.OST].find(c.Object.ID)
		if x.flags&refOutdated != 0 && len(r.damagedCopies[x]) == 0 {
			continue
		}
		var damaged []extent.Extent
		for _, i := range r.damagedCopies[x] {
			if i.blocks == nil {
				damaged = everything
				break
			}
			damaged = append(damaged, i.blocks...)
		}
		lacking = intersect(lacking, damaged)
	}
	return len(lacking) == 0
}

func intersect(a, b []extent.Extent) (both []extent.Extent) {
	for _, x := range a {
		for _, y := range b {
			if e := x.Intersect(y); !e.Empty() {
				both = append(both, e)
			}
		}
	}
	return both
}

// sizingCopy returns the copy that tells the size of stripe k: the longest one in sync that the MDT's size allows,
// or else the primary. In a settled file it flags the copies of other sizes.
func (r *round) sizingCopy(f *mdt.File, c *layout.Component, k layout.StripeIndex) layout.Stripe {
	chosen := c.Stripes[k]
	var best *ref
	var all []*ref
	for _, object := range c.CopiesOf(k) {
		o := r.osts[object.OST]
		if there, _ := r.look(object); !there || object.State != layout.InSync || o == nil || o.side == nil {
			continue
		}
		x := o.find(object.Object.ID)
		all = append(all, x)
		// A writer that has died may have left the primary longer, and the others will follow it.
		mayBeLonger := func() bool { return f.Layout.Unsettled && object.Stripe == c.Stripes[k] }
		allowed := !f.SizeValid || x.size <= c.ObjectSize(k, f.Size) || mayBeLonger()
		if allowed && (best == nil || x.size > best.size) {
			best = x
			chosen = object.Stripe
		}
	}
	for _, x := range all {
		if best != nil && x.size != best.size && !f.Layout.Unsettled {
			x.flags |= refOutdated
		}
	}
	return chosen
}
