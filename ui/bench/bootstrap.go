package bench

import (
	"math/rand/v2"
	"slices"
)

// resamples is how many bootstrap samples limits are taken from: the 2.5th percentile of 10,000 moves by a tenth of the
// interval's length from one seed to another, at most.
const resamples = 10_000

// interval is an estimate and its 95 % limits.
type interval struct {
	Estimate float64 `json:"estimate"`
	Low      float64 `json:"low"`
	High     float64 `json:"high"`
}

// medianRatio is the ratio of the medians of two rows that were measured in turn, a[i] beside b[i], with the limits of the
// percentile bootstrap over the pairs (Efron and Tibshirani, "An Introduction to the Bootstrap", chapter 13): what slowed both of
// a pair does not widen them. The same seed gives the same limits. Without a pair, or where b's median is 0, it is zero.
// Precondition: a and b have one length.
func medianRatio(a, b []float64, seed uint64) interval { return ratioOf(median, a, b, seed) }

// ratioOf is medianRatio for any kind of middle.
func ratioOf(middle func([]float64) float64, a, b []float64, seed uint64) interval {
	below := middle(b)
	if len(a) == 0 || below == 0 {
		return interval{}
	}
	random := rand.New(rand.NewPCG(seed, uint64(len(a))))
	one, other := make([]float64, len(a)), make([]float64, len(a))
	ratios := make([]float64, 0, resamples)
	for range resamples {
		for i := range one {
			k := random.IntN(len(a))
			one[i], other[i] = a[k], b[k]
		}
		if m := middle(other); m > 0 {
			ratios = append(ratios, middle(one)/m)
		}
	}
	slices.Sort(ratios)
	return interval{Estimate: middle(a) / below, Low: percentile(ratios, 0.025), High: percentile(ratios, 0.975)}
}

// pairedRatio is the median of the ratios a[i]/b[i], with the limits of the percentile bootstrap over them: what slows one pair more than
// another does not move it. Pairs whose b is 0 do not count. The same seed gives the same limits; without a pair it is zero.
// Precondition: a and b have one length.
func pairedRatio(a, b []float64, seed uint64) interval {
	var ratios []float64
	for i := range a {
		if b[i] > 0 {
			ratios = append(ratios, a[i]/b[i])
		}
	}
	if len(ratios) == 0 {
		return interval{}
	}
	random := rand.New(rand.NewPCG(seed, uint64(len(ratios))))
	one, medians := make([]float64, len(ratios)), make([]float64, resamples)
	for k := range medians {
		for i := range one {
			one[i] = ratios[random.IntN(len(ratios))]
		}
		medians[k] = sortedMedian(one)
	}
	slices.Sort(medians)
	return interval{Estimate: median(ratios), Low: percentile(medians, 0.025), High: percentile(medians, 0.975)}
}

// within reports whether both limits are no further from the estimate than width.
func (v interval) within(width float64) bool {
	return v.Estimate > 0 && v.High-v.Estimate <= width && v.Estimate-v.Low <= width
}

// sortedMedian is median; it sorts v itself.
func sortedMedian(v []float64) float64 {
	slices.Sort(v)
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

// percentile is the value below which a share p of the sorted values lies, 0 for none.
func percentile(sorted []float64, p float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	at := p * float64(len(sorted)-1)
	low := int(at)
	high := min(low+1, len(sorted)-1)
	return sorted[low] + (at-float64(low))*(sorted[high]-sorted[low])
}

// meets reports whether the estimate reaches a bar, with the lower limit at most lowSlack below that.
func (i interval) meets(bar float64) bool { return i.Estimate >= bar && i.Low >= bar-lowSlack }
