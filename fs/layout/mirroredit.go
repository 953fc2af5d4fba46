package layout

import (
	"slices"

	"github.com/strakefs/strake/fs/status"
)

// InheritMirrors completes a template for a file, before Inherit. A component without mirrors takes those of the one before it on OSTs, and the
// first one takes defaults. A pool or OSTs that the component names itself win over the pools of such mirrors. Simplify should follow Inherit.
func (l *Layout) InheritMirrors(defaults []Mirror) {
	for i := range l.Components {
		c := &l.Components[i]
		if c.Pattern == OnMDT {
			continue
		}
		if len(c.Mirrors) == 0 {
			c.Mirrors = append(c.Mirrors, defaults...)
			for k := range c.Mirrors {
				namesOSTs := k == 0 && (len(c.Wanted) > 0 || c.StripeOffset >= 0)
				if c.Pool != "" || namesOSTs {
					c.Mirrors[k].Pool = ""
				}
			}
		}
		defaults = c.Mirrors
	}
}

// SetMirrors gives each component the mirrors that it has in wish, and drops the copies of other mirrors. A component that has none in wish
// stays as it is. Repeating the call changes nothing. Errors are of kind Invalid, TooBig or Busy; l may be changed then.
func (l *Layout) SetMirrors(wish *Layout) error {
	if len(wish.Components) != len(l.Components) || wish.OnMDT() != l.OnMDT() {
		return status.Errorf(status.Busy, "layout: the file's %d components are not the %d of the request: try again", len(l.Components), len(wish.Components))
	}
	for i := range l.Components {
		c, mirrors := &l.Components[i], slices.Clone(wish.Components[i].Mirrors)
		if len(mirrors) == 0 {
			continue
		}
		if !c.Code.IsZero() && !slices.EqualFunc(c.Mirrors, mirrors, func(a, b Mirror) bool { return a.ID == b.ID }) {
			return status.Errorf(status.Invalid,
				"layout: the erasure code %v of component %d decides on its mirrors: use lfs migrate to give the file another layout", c.Code, c.ID)
		}
		c.Expand()
		if len(c.Mirrors) == 1 && len(mirrors) == 1 { // Simplify forgets the ID of the last mirror.
			mirrors[0].ID = c.Mirrors[0].ID
		}
		c.Mirrors = mirrors
		c.Copies = slices.DeleteFunc(c.Copies, func(o Copy) bool { return c.MirrorByID(o.Mirror) == nil })
		c.Arrange()
		for s, primary := range c.Stripes {
			if !inSync(c.CopiesOf(StripeIndex(s)), primary) {
				return status.Errorf(status.Invalid, "layout: stripe %d of component %d would have no copy that is in sync: resync the file first", s, c.ID)
			}
		}
	}
	l.Simplify()
	if err := l.CheckWidth(); err != nil {
		return err
	}
	return l.Check()
}

// maxListed bounds the copies of one file, so that its layout fits into a reply. That is enough for one component of any width.
const maxListed = MaxStripes * MaxCopies

// CheckWidth refuses a file whose mirrored components have so many stripes that their copies could not be listed; kind TooBig.
func (l *Layout) CheckWidth() error {
	listed := 0
	for i := range l.Components {
		if c := &l.Components[i]; len(c.Mirrors) > 1 {
			listed += len(c.Stripes) * (len(c.Mirrors) + 1)
		}
	}
	if listed > maxListed {
		return status.Errorf(status.TooBig,
			"layout: the file could have %d objects during a rebuild, at most %d: use fewer stripes or mirrors", listed, maxListed)
	}
	return nil
}

// SplitMirror is SetMirrors for a wish that lacks one mirror, which must be in sync. It returns that mirror as a layout of one copy, or the zero
// Layout if wish lacks none.
func (l *Layout) SplitMirror(wish *Layout) (Layout, error) {
	part := l.Clone()
	if err := l.SetMirrors(wish); err != nil {
		return Layout{}, err
	}
	var id uint16
	for i, c := range part.Components {
		for _, m := range c.Mirrors {
			if kept := &wish.Components[i]; len(c.Mirrors) == 1 || len(kept.Mirrors) == 0 || kept.MirrorByID(m.ID) != nil {
				continue
			}
			if id != 0 && id != m.ID {
				return Layout{}, status.Errorf(status.Invalid, "layout: mirrors %d and %d cannot be split off together", id, m.ID)
			}
			id = m.ID
		}
	}
	if id == 0 {
		return Layout{}, nil
	}
	for i := range part.Components {
		c, left := &part.Components[i], slices.Collect(l.Components[i].Objects)
		c.Mirrors = slices.DeleteFunc(c.Mirrors, func(m Mirror) bool { return m.ID != id })
		c.Copies = slices.DeleteFunc(c.Copies, func(o Copy) bool { return o.Mirror != id || o.State != InSync || inSync(left, o.Stripe) })
		c.Copies = slices.CompactFunc(c.Copies, func(a, b Copy) bool { return a.Index == b.Index })
		c.Arrange()
		if len(c.Copies) != len(c.Stripes) {
			return Layout{}, status.Errorf(status.Invalid,
				"layout: mirror %d does not have all of component %d in sync: resync the file, or destroy the mirror", id, c.ID)
		}
	}
	part.Simplify()
	return part, nil
}
