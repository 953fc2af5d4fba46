package sim

import (
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
)

const (
	// defaultCopies is what the file system gives a file without a layout of its own.
	defaultCopies = 2
	stripeBytes   = 64 << 10
)

// striping is a layout as a user asks for it.
type striping struct {
	// onMDT keeps the first stripeBytes there.
	onMDT bool
	// mirroredHead keeps them in a component of one stripe, with mirrors in place of the code.
	mirroredHead bool
	stripes      int
	// A striping has either copies or a code. One with neither is the file system's default.
	copies int
	code   layout.Code
}

func (s striping) isDefault() bool { return s == striping{} }

func (s striping) hasCode() bool { return !s.code.IsZero() }

// survives is the number of failures that the manual promises.
func (s striping) survives() int {
	switch {
	case s.isDefault():
		return defaultCopies - 1
	case s.copies > 0:
		return s.copies - 1
	}
	return int(s.code.Parity)
}

func (s striping) String() string {
	text := fmt.Sprintf("-c %d -N%d", s.stripes, s.copies)
	switch {
	case s.isDefault():
		return "default layout"
	case s.copies == 0:
		text = fmt.Sprintf("--ec %d+%d", s.code.Data, s.code.Parity)
	}
	if s.onMDT {
		return "-L mdt, " + text
	}
	if s.mirroredHead {
		return "-c 1, " + text
	}
	return text
}

// template is nil for the default.
func (s striping) template() *layout.Layout {
	if s.isDefault() {
		return nil
	}
	l := layout.Plain(uint32(s.stripes), stripeBytes)
	if onOSTs := &l.Components[0]; s.copies > 0 {
		onOSTs.Mirrors = layout.NewMirrors(s.copies)
	} else {
		onOSTs.SetCode(s.code)
	}
	head := layout.Component{Pattern: layout.OnMDT, StripeOffset: layout.OffsetAny}
	if s.mirroredHead {
		head = layout.Plain(1, stripeBytes).Components[0]
		head.Mirrors = layout.NewMirrors(s.survives() + 1)
	}
	if s.onMDT || s.mirroredHead {
		l.Components[0].ID = 2
		l.Components[0].Extent.Start = stripeBytes
		head.ID = 1
		head.Extent = extent.Extent{End: stripeBytes}
		l.Components = slices.Insert(l.Components, 0, head)
	}
	return &l
}

func (s striping) encoded() []byte {
	if s.isDefault() {
		return nil
	}
	return s.template().Append(nil)
}

// drawStriping draws one that the cluster's failure domains can carry, other than the default.
func (r *run) drawStriping() striping {
	choices := []striping{
		{stripes: 1, copies: 1}, {stripes: 2, copies: 1}, {stripes: 3, copies: 1},
		{stripes: 1, copies: 2}, {stripes: 2, copies: 2}, {stripes: 3, copies: 2}, {stripes: 1, copies: 3},
		{code: layout.Code{Data: 2, Parity: 1}}, {code: layout.Code{Data: 2, Parity: 1}}, {code: layout.Code{Data: 2, Parity: 1}},
		{code: layout.Code{Data: 3, Parity: 1}}, {code: layout.Code{Data: 2, Parity: 2}}, {code: layout.Code{Data: 4, Parity: 2}},
	}
	s := oneOf(r, slices.DeleteFunc(choices, func(s striping) bool {
		return s.survives() < r.shape.LeastSurvives || int(s.code.Data)+int(s.code.Parity) > r.shape.Hosts
	})...)
	s.onMDT = r.chance(30)
	s.mirroredHead = s.hasCode() && !s.onMDT && r.chance(40)
	return s
}
