package layout

import "github.com/strakefs/strake/fs/extent"

// Template returns what makes another file laid out alike: the same components, without what was chosen for this file alone, its objects and their OSTs.
// It shares no memory with l.
func (l *Layout) Template() Layout {
	t := l.Clone()
	t.Gen, t.Unsettled = 0, false
	for i := range t.Components {
		c := &t.Components[i]
		c.ID = uint32(i + 1)
		c.Flags &^= FlagInit
		if len(c.Stripes) > 0 {
			c.Stripes, c.Copies, c.StripeOffset = nil, nil, OffsetAny
		}
	}
	return t
}

// defaultSteps are the components of Default: where each ends, and its stripe count.
var defaultSteps = [...]struct {
	end   uint64
	count uint32
}{{64 << 10, 0}, {256 << 20, 1}, {4 << 30, 4}, {extent.EOF, CountAll}}

// Default is the template of files for which nobody has asked for another one: -E 64K -L mdt -E 256M -c 1 -E 4G -c 4 -E eof -c -1. A small file
// needs no OST, and the larger one grows, the more it uses.
func Default() Layout {
	var l Layout
	start := uint64(0)
	for i, s := range defaultSteps {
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
func (l *Layout) IsUsual() bool {
	steps, rest := defaultSteps[1:], l.Components
	if l.OnMDT() == defaultSteps[0].end {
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
