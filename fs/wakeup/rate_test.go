package wakeup

import (
	"testing"
	"time"
)

// TestRate: a burst holds, quiet lets go, a rate between the two limits changes nothing.
func TestRate(t *testing.T) {
	for _, tt := range []struct {
		name  string
		came  []int64 // in each tick
		holds string  // after each tick: x or .
	}{
		{"idle", []int64{0, 3, 0}, "..."},
		{"busy at once", []int64{250, 250}, "xx"},
		{"just too few", []int64{249, 249, 249}, "..."},
		{"lets go after three quiet ticks", []int64{5000, 0, 0, 0, 0}, "xxx.."},
		{"a pause in the middle", []int64{300, 0, 0, 300, 0, 0, 0}, "xxxxxx."},
		{"between the limits", []int64{150, 250, 150, 150, 150, 150, 150}, ".xxxxxx"},
		{"counts cleared", []int64{400, -400, 300, 0, 0, 0}, "xxxxx."},
	} {
		t.Run(tt.name, func(t *testing.T) {
			now, count, got := time.Unix(1000, 0), int64(7), ""
			var r rate
			r.begin(now, count)
			for _, n := range tt.came {
				now, count = now.Add(tick), count+n
				if r.step(now, count) {
					got += "x"
				} else {
					got += "."
				}
			}
			if got != tt.holds {
				t.Errorf("%s, want %s", got, tt.holds)
			}
		})
	}
}
