package layout

import (
	"slices"

	"github.com/strakefs/strake/fs/extent"
)

const (
	// mirroredBytes is how much of a file's beginning DefaultCoded leaves mirrored. Parity saves nothing before the stripes are filled.
	mirroredBytes = 16 << 20
	// codedStep is the least span of its later components. A write to a coded component has to wait until all of it is copied.
	codedStep = 1 << 30
)

// DefaultCoded is the template of lfs setstripe --ec without -E: -E 64K -L mdt -E 16M -c 1 -E 1040M -c K --ec K+M -E eof -z 1G --ec K+M.
// All its components on OSTs have M+1 mirrors.
func DefaultCoded(code Code) Layout {
	const firstEnd = mirroredBytes + codedStep
	l := (&steps{defaultSteps[0], {mirroredBytes, 1}, {firstEnd, uint32(code.Data)}, {extent.EOF, 0}}).template()
	l.Components[1].Mirrors = NewMirrors(int(code.Parity) + 1)
	l.Components[2].SetCode(code)
	reserve := &l.Components[3]
	reserve.Flags = FlagExtension
	reserve.StripeSize = codedStep
	reserve.SetCode(code)
	return l
}

// SetCode gives a component of a template a code, the mirrors that this needs, and unless it has a stripe count, one set of stripes.
func (c *Component) SetCode(code Code) {
	c.Code = code
	c.Mirrors = NewMirrors(int(code.Parity) + 1)
	if c.StripeCount == 0 && len(c.Wanted) == 0 {
		c.StripeCount = uint32(code.Data)
	}
}

// DropCodes makes a template one of plain mirrors.
func (l *Layout) DropCodes() {
	for i := range l.Components {
		l.Components[i].Code = Code{}
	}
}

// followCoded is Stretch for the reserve at place i behind a component with a code. Such a component never grows, since it may be sealed. A new
// one takes the next step of the reserve, or a third of its offset if that is more. The last possible one takes all.
func (l *Layout) followCoded(i int) {
	reserve := &l.Components[i]
	next := l.Components[i-1]
	next.Release()
	next.ID = l.Gen
	next.Flags = next.Flags & FlagsOfUsers
	next.Wanted = nil
	next.Mirrors = slices.Clone(next.Mirrors)
	next.Extent = reserve.Extent
	next.StripeCount = max(next.StripeCount, uint32(next.Code.Data)) // OSTs may have been down when the one before got its objects.

	step := reserve.StripeSize
	span := max(step, next.Extent.Start/3/step*step)
	if span >= next.Extent.Len() || len(l.Components) == MaxComponents {
		*reserve = next
		return
	}
	next.Extent.End = next.Extent.Start + span
	reserve.Extent.Start = next.Extent.End
	l.Components = slices.Insert(l.Components, i, next)
}
