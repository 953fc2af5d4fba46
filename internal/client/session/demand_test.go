package session

import (
	"testing"
	"time"
)

func TestChoosePolicy(t *testing.T) {
	for _, c := range []struct {
		name           string
		osts, eagerMax int
		oldMDT         bool
		want           policy
	}{
		{name: "small", osts: 64, eagerMax: 64, want: connectAll},
		{name: "one more", osts: 65, eagerMax: 64, want: openAll},
		{name: "the most of earlier releases", osts: 1299, eagerMax: 64, want: openAll},
		{name: "beyond them", osts: 1300, eagerMax: 64, want: openNone},
		{name: "nothing in advance", osts: 1, eagerMax: 0, want: openNone},
		{name: "an MDT that cannot report", osts: 1000, eagerMax: 0, oldMDT: true, want: connectAll},
	} {
		if got := choosePolicy(c.osts, c.eagerMax, !c.oldMDT); got != c.want {
			t.Errorf("%s: policy %d, want %d", c.name, got, c.want)
		}
	}
}

func TestIdleClock(t *testing.T) {
	var c idleClock
	for i, step := range []struct {
		requests uint64
		timeout  time.Duration
		want     bool
	}{
		{requests: 1, timeout: 2 * tendEvery},
		{requests: 1, timeout: 2 * tendEvery},
		{requests: 2, timeout: 2 * tendEvery},
		{requests: 2, timeout: 2 * tendEvery},
		{requests: 2, timeout: 2 * tendEvery, want: true},
		{requests: 2, timeout: 0},
	} {
		if got := c.step(step.requests, step.timeout); got != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}
