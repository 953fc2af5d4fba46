package layout

import "github.com/strakefs/strake/fs/extent"

// Template returns what makes another file laid out alike: the same components, without what was chosen for this file alone, its objects and their OSTs.
// It shares no memory with l.
func (l *Layout) Template() Layout {
	t := l.Clone()
	t.Gen, t.Unsettled, t.ColdSince = 0, false, 0
	for i := range t.Components {
		c := &t.Components[i]
		c.ID = uint32(i + 1)
		c.Flags &^= FlagInit
		if len(c.Stripes) > 0 {
			c.Release()
		}
	}
	return t
}

// steps are the components of a default layout: where each ends, and its stripe count.
type steps [4]struct {
	end   uint64
	count uint32
}

var (
	// defaultSteps end between powers of two. Many files have such a size, and would get the next component's objects without using them.
	defaultSteps = steps{{64 << 10, 0}, {20 << 20, 1}, {640 << 20, 8}, {extent.EOF, 32}}
	// formerSteps are those of files that 0.1.0 or 0.2.0 has made.
	formerSteps = steps{{64 << 10, 0}, {256 << 20, 1}, {4 << 30, 4}, {extent.EOF, CountAll}}
)

// Default is the template of files for which nobody has asked for another one: -E 64K -L mdt -E 20M -c 1 -E 640M -c 8 -E eof -c 32. A small file
// needs no OST, and the larger one grows, the more it uses.
func Default() Layout { return defaultSteps.template() }

// FormerDefault is the Default of 0.1.0 and 0.2.0: -E 64K -L mdt -E 256M -c 1 -E 4G -c 4 -E eof -c -1.
func FormerDefault() Layout { return formerSteps.template() }

func (all *steps) template() Layout {
	var l Layout
	start := uint64(0)
	for i, s := range all {
		l.Components = append(l.Components, Component{ID: uint32(i + 1), Extent: extent.Extent{Start: start, End: s.end}, Pattern: RAID0,
			StripeCount: s.count, StripeOffset: OffsetAny})
		start = s.end
	}
	l.Components[0].Pattern = OnMDT
	l.Inherit()
	return l
}

// IsUsual reports whether the layout is one that nobody asked for: nothing said, or what an MDT makes of Default, with fewer stripes where there are
// few OSTs, and without the first component where it keeps no data.
func (l *Layout) IsUsual() bool { return l.follows(&defaultSteps) || l.follows(&formerSteps) }

// follows is IsUsual for one default.
func (l *Layout) follows(all *steps) bool {
	steps, rest := all[1:], l.Components
	if l.OnMDT() == all[0].end {
		rest = rest[1:]
	}
	if len(rest) != len(steps) {
		return l.IsZero()
	}
	for i, s := range steps {
		c := &rest[i]
		fewer := len(c.Stripes) > 0 && c.StripeCount < s.count
		if c.Pattern != RAID0 || c.Extent.End != s.end || c.StripeCount != s.count && !fewer || c.StripeSize != StripeSizeDefault || c.Pool != "" {
			return false
		}
	}
	return true
}
