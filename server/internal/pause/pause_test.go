package pause

import (
	"testing"
	"time"
)

// A process whose calls are always late, or every other one, must still look at its deadlines.
func TestExcusesEnd(t *testing.T) {
	for _, gaps := range [][]time.Duration{{3 * time.Second}, {3 * time.Second, time.Second}} {
		now := time.Now()
		d := NewDetector(now, time.Second)
		for round := range 3 {
			calls := 0
			for excused := true; excused; calls++ {
				if calls > 100 {
					t.Fatalf("with gaps of %v the excuse has no end", gaps)
				}
				now = now.Add(gaps[calls%len(gaps)])
				excused = d.Excused(now, time.Minute)
			}
			if calls < 8 {
				t.Errorf("with gaps of %v excuse %d has ended after %d calls", gaps, round, calls)
			}
		}
	}
}

func TestLongPauseAfterManyShortOnesIsExcused(t *testing.T) {
	now := time.Now()
	d := NewDetector(now, time.Second)
	for range mostInARow {
		now = now.Add(3 * time.Second)
		d.Excused(now, time.Minute)
	}
	if !d.Excused(now.Add(time.Hour), time.Minute) {
		t.Error("an hour's pause counts against the clients")
	}
}

func TestExcuseFollowsThePause(t *testing.T) {
	const timeout = 4 * time.Second
	start := time.Now()
	d := NewDetector(start, time.Second)
	for _, step := range []struct {
		second  time.Duration
		excused bool
	}{
		{1, false}, {3, false}, // A call that is a second late is no pause.
		{6, true}, {7, true}, {8, true}, {9, false}, // A pause of 3 s.
		{70, true}, {69, true}, {72, true}, {73, true}, {74, false}, // One that is longer than the timeout, and a caller that was overtaken.
	} {
		if got := d.Excused(start.Add(step.second*time.Second), timeout); got != step.excused {
			t.Errorf("after %d s: excused is %t", step.second, got)
		}
	}
}
