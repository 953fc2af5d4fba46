//go:build !race

// This test is arithmetic on one goroutine, which the race detector only slows down.

package bench

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestMedianRatioCovers: of samples with a known ratio the limits hold it about as often as they say, and what slows both of a
// pair does not count.
func TestMedianRatioCovers(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	const runs, pairs, ratio = 60, 40, 0.98
	held, width := 0, 0.0
	for run := range runs {
		a, b := make([]float64, pairs), make([]float64, pairs)
		for i := range a {
			machine := 1000 * (1 + 0.2*random.Float64())
			a[i] = ratio * machine * (1 + 0.01*random.NormFloat64())
			b[i] = machine * (1 + 0.01*random.NormFloat64())
		}
		got := medianRatio(a, b, uint64(run))
		if got.Low <= ratio && ratio <= got.High {
			held++
		}
		width += got.High - got.Low
	}
	if held < runs*85/100 {
		t.Errorf("the limits hold the ratio in %d runs of %d", held, runs)
	}
	if width /= runs; width > 0.06 || math.IsNaN(width) {
		t.Errorf("the limits are %.3f apart", width)
	}
}
