package layout

import (
	"slices"
)

// Needs reports whether l has an object on an OST, or asks for one there by index.
func (l *Layout) Needs(ost OSTIndex) bool {
	for i := range l.Components {
		c := &l.Components[i]
		if c.asksFor(ost) {
			return true
		}
		for o := range c.Objects {
			if o.OST == ost {
				return true
			}
		}
	}
	return false
}

func (c *Component) asksFor(ost OSTIndex) bool {
	return c.Pattern != OnMDT && len(c.Stripes) == 0 && (c.StripeOffset == int32(ost) || slices.Contains(c.Wanted, ost))
}

// Without is Template, in which components that ask for an OST leave the choice open.
func (l *Layout) Without(ost OSTIndex) Layout {
	t := l.Template()
	for i := range t.Components {
		if c := &t.Components[i]; c.asksFor(ost) {
			c.Wanted, c.StripeOffset = nil, OffsetAny
		}
	}
	return t
}
