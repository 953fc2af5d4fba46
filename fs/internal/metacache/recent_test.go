package metacache

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRecentSet(t *testing.T) {
	const ino = 1
	var probe recentSet
	rival := uint64(ino + 1) // It has the same slot.
	for want, _ := probe.slot(ino); ; rival++ {
		if slot, _ := probe.slot(rival); slot == want {
			break
		}
	}
	for name, x := range map[string]struct {
		marks []uint64
		pause time.Duration // after each mark
		want  bool
	}{
		"never marked":        {nil, 0, false},
		"just in time":        {[]uint64{ino}, recentTime - time.Millisecond, true},
		"expired":             {[]uint64{ino}, recentTime, false},
		"marked again":        {[]uint64{ino, ino}, recentTime - time.Millisecond, true},
		"another in its slot": {[]uint64{rival}, 0, false},
		"pushed out":          {[]uint64{ino, rival}, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var h recentSet
			for _, n := range x.marks {
				h.add(n)
				time.Sleep(x.pause) // This moves synctest's clock, and takes no time.
			}
			if got := h.has(ino); got != x.want {
				t.Errorf("%s: has is %v", name, got)
			}
		})
	}
}
