package bench

import (
	"cmp"
	"slices"
)

// seedVerdict is what an experiment's intervals show about its control, whether or not the ratios meet their bars.
type seedVerdict string

const (
	seedReproduced   seedVerdict = "reproduced"
	seedNoCost       seedVerdict = "no cost found"
	seedInconclusive seedVerdict = "inconclusive"
)

// noCostMargin is the largest cost that an interval may leave possible and still count as having found none.
const noCostMargin = 0.03

// verdict judges one interval. A bar of 1 or more claims that the control has a cost, so "no cost found" has to rule that cost out too.
func (c *comparison) verdict() seedVerdict {
	switch {
	case len(c.Rounds) < leastRounds:
		return seedInconclusive
	case c.Low > 1:
		return seedReproduced
	case c.High < 1, c.Low < 1-noCostMargin, c.Bar >= 1 && c.High > 1+noCostMargin:
		return seedInconclusive
	}
	return seedNoCost
}

// weakest returns the comparison whose verdict claims least, and among those the one with the lowest ratio.
// Precondition: list is not empty.
func weakest(list []*comparison) *comparison {
	strength := map[seedVerdict]int{seedInconclusive: 0, seedNoCost: 1, seedReproduced: 2}
	return slices.MinFunc(list, func(a, b *comparison) int {
		return cmp.Or(cmp.Compare(strength[a.verdict()], strength[b.verdict()]), cmp.Compare(a.Ratio, b.Ratio))
	})
}
