package boltdev

import (
	"testing"
	"time"
)

func TestCompactionWaitsForALastingFreeList(t *testing.T) {
	var w freeListWatch
	for _, c := range []struct {
		name       string
		at         time.Duration
		free, used int64
		due        bool
	}{
		{"a short list", 0, freeBytesMin, 0, false},
		{"a long one begins", time.Hour, 2 * freeBytesMin, 0, false},
		{"it is short for its database", time.Hour + time.Minute, 2 * freeBytesMin, 16 * freeBytesMin, false},
		{"it begins again", time.Hour + 2*time.Minute, 2 * freeBytesMin, 0, false},
		{"it has lasted", time.Hour + 3*time.Minute, 2 * freeBytesMin, 0, true},
	} {
		if due := w.step(time.Unix(1, 0).Add(c.at), c.free, c.used, time.Minute); due != c.due {
			t.Errorf("%s: due is %v", c.name, due)
		}
	}
}
