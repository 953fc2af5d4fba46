package bench

import (
	"fmt"
	"math"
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

func (v interval) String() string {
	return fmt.Sprintf("%.3f (%.3f to %.3f)", v.Estimate, v.Low, v.High)
}

// bootstrap gives an estimate the limits of the percentile bootstrap over some rounds. statistic computes the estimate
// anew from the indices of a resample, or returns false if that has none.
func bootstrap(estimate float64, rounds int, seed uint64, statistic func(drawn []int) (float64, bool)) interval {
	random := rand.New(rand.NewPCG(seed, uint64(rounds)))
	drawn := make([]int, rounds)
	values := make([]float64, 0, resamples)
	for range resamples {
		for i := range drawn {
			drawn[i] = random.IntN(rounds)
		}
		if v, ok := statistic(drawn); ok {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	return interval{Estimate: estimate, Low: percentile(values, 0.025), High: percentile(values, 0.975)}
}

// pick fills into with the values at the indices drawn, and returns it.
func pick(into, values []float64, drawn []int) []float64 {
	for i, k := range drawn {
		into[i] = values[k]
	}
	return into
}

// medianInterval is the bootstrap of a median in closed form, which is cheap enough for thousands of rounds. Its limits
// are the values whose ranks are 1.96 standard deviations of a fair coin's count away from the middle. It sorts values,
// which must not be empty.
func medianInterval(values []float64) interval {
	slices.Sort(values)
	n := len(values)
	outside := max(int((float64(n-1)-1.96*math.Sqrt(float64(n)))/2), 0)
	return interval{Estimate: percentile(values, 0.5), Low: values[outside], High: values[n-1-outside]}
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
	scratch := make([]float64, len(a))
	return bootstrap(middle(a)/below, len(a), seed, func(drawn []int) (float64, bool) {
		divisor := middle(pick(scratch, b, drawn))
		return middle(pick(scratch, a, drawn)) / divisor, divisor > 0
	})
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
	scratch := make([]float64, len(ratios))
	return bootstrap(median(ratios), len(ratios), seed, func(drawn []int) (float64, bool) {
		return sortedMedian(pick(scratch, ratios, drawn)), true
	})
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
