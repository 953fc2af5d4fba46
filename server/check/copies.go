package check

import (
	"fmt"
	"slices"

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
	return there, there && len(r.damagedCopies[x]) == 0
}

// copyOf judges the loss or damage of one among the copies of a stripe. It reports whether the rules for any object apply too: they make a missing
// object anew, which would pass for an empty copy that is in sync, and be copied over the others.
func (r *round) copyOf(f *mdt.File, c layout.Copy, copies []layout.Copy) bool {
	o := r.osts[c.OST]
	there, sound := r.look(c)
	if sound {
		return true
	}
	covered := c.State != layout.InSync || slices.ContainsFunc(copies, func(other layout.Copy) bool {
		_, sound := r.look(other)
		return sound && other.State == layout.InSync
	})
	for _, i := range r.damagedCopies[o.find(c.Object.ID)] {
		if i.finding.Lost = !covered; !covered || i.fix != nil { // The fix tells the OST which blocks the mover has to rewrite.
			r.add(i)
		}
	}
	i := &issue{key: fmt.Sprintf("copy %s %v %v", o.side.name, c.Object, f.FID), settled: true, f: f.FID,
		finding: Finding{Kind: KindBadCopy, Target: o.side.name, FID: f.FID.String(), Object: objectText(c.Object)}}
	switch {
	case c.State != layout.InSync: // Nobody reads it, and the mover has it queued.
	case covered && f.Compare:
		r.summary.Waiting++
	case covered:
		problem := &mdt.Problem{Kind: KindBadCopy, FID: f.FID}
		i.finding.Detail = fmt.Sprintf("stripe %d of mirror %d is missing or damaged; another copy has its bytes", c.Index, c.Mirror)
		i.order, i.fix = fileOrder(KindBadCopy, f.FID), func(p *repairer) (string, error) { return p.mdt.Fix(p.ctx, problem) }
		r.add(i)
	case there || !slices.ContainsFunc(copies, func(other layout.Copy) bool { there, _ := r.look(other); return there }):
		return true
	default:
		i.finding.Kind, i.finding.Lost = KindMissingObject, true
		i.finding.Detail = fmt.Sprintf("stripe %d of mirror %d is not there, and the other copies are stale or damaged", c.Index, c.Mirror)
		r.add(i)
	}
	return there
}
