package layout_test

import (
	"testing"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
)

func TestUsedSizeLeavesOutAnObjectWithOnlyItsLeadingHole(t *testing.T) {
	const unit = 64 << 10
	c := layout.Component{Extent: extent.Extent{Start: unit, End: extent.EOF}, StripeSize: unit, Stripes: make([]layout.Stripe, 3)}
	for fileSize, want := range map[uint64][3]uint64{
		unit:       {0, 0, 0},
		unit + 1:   {0, 1, 0},
		3 * unit:   {0, unit, unit},
		3*unit + 1: {unit + 1, unit, unit},
	} {
		var got [3]uint64
		for s := range got {
			got[s] = c.UsedSize(layout.StripeIndex(s), fileSize)
		}
		if got != want {
			t.Errorf("a file of %d bytes uses %v of its objects, want %v", fileSize, got, want)
		}
	}
}
