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
		{"it has ended", time.Hour + time.Minute, freeBytesMin, 0, false},
		{"it begins again", time.Hour + 2*time.Minute, 2 * freeBytesMin, 0, false},
		{"it has lasted", time.Hour + 3*time.Minute, 2 * freeBytesMin, 0, true},
	} {
		if due := w.step(time.Unix(1, 0).Add(c.at), c.free, c.used, time.Minute); due != c.due {
			t.Errorf("%s: due is %v", c.name, due)
		}
	}
}

// However large the database is, commits do not go on writing a long list.
func TestCompactionFollowsWhatListsHaveCost(t *testing.T) {
	const free, used, listBytes = 2 * freeBytesMin, 1 << 36, 2 * freeBytesMin / pageBytes * 8
	var w freeListWatch
	commits := 1
	for ; !w.step(time.Unix(1, 0), free, used, 0); commits++ {
		if commits*listBytes > used {
			t.Fatalf("%d commits have written more of lists than the database has", commits)
		}
	}
	if commits*listBytes < used {
		t.Errorf("a copy of %d bytes is due after only %d commits", used, commits)
	}
}
