package bench

import (
	"math"
	"testing"
)

func TestMedianRatioIsDeterministic(t *testing.T) {
	a, b := []float64{10, 12, 11, 9, 14}, []float64{20, 21, 19, 22, 20}
	first := medianRatio(a, b, 7)
	if first != medianRatio(a, b, 7) {
		t.Error("one seed gives two results")
	}
	if first == medianRatio(a, b, 8) && first.Low == first.High {
		t.Error("the seed does nothing")
	}
	if first.Estimate != 11.0/20 || first.Low > first.Estimate || first.High < first.Estimate {
		t.Errorf("%+v", first)
	}
	if a[2] != 11 || b[4] != 20 {
		t.Error("the rows are changed")
	}
}

func TestMedianRatioOfNothing(t *testing.T) {
	for _, v := range [][]float64{nil, {0}, {0, 0, 0}} {
		if got := medianRatio(v, v, 1); got != (interval{}) {
			t.Errorf("%v: %+v", v, got)
		}
	}
	if got := medianRatio([]float64{3}, []float64{4}, 1); got != (interval{0.75, 0.75, 0.75}) {
		t.Errorf("one pair: %+v", got)
	}
}

func TestPercentile(t *testing.T) {
	v := []float64{0, 10, 20, 30, 40}
	for p, want := range map[float64]float64{0: 0, 0.5: 20, 1: 40, 0.125: 5, 0.975: 39} {
		if got := percentile(v, p); math.Abs(got-want) > 1e-9 {
			t.Errorf("%v: %v, want %v", p, got, want)
		}
	}
}
