package client

import (
	"strconv"
	"testing"

	"github.com/strakefs/strake/fs/internal/metacache"
)

func TestWalkStep(t *testing.T) {
	const least = aheadWindowMin
	keys := map[metacache.FileOrder]func(uint64) metacache.FileKey{
		metacache.ByListing: func(n uint64) metacache.FileKey { return metacache.FileKey{Cookie: n} },
		metacache.ByInode:   func(n uint64) metacache.FileKey { return metacache.FileKey{Ino: n} },
		metacache.ByName:    func(n uint64) metacache.FileKey { return metacache.FileKey{Name: strconv.FormatUint(n, 10)} },
	}
	for name, x := range map[string]struct {
		count   int
		opens   []uint64 // The tens are the directory, and the units the position in it.
		windows []int
	}{
		"the window doubles":         {10, []uint64{11, 12, 13, 15, 19}, []int{0, 0, least, 2 * least, 4 * least}},
		"a large directory":          {1000, []uint64{11, 12, 13, 14, 15, 16}, []int{0, 0, 0, 0, 0, least}},
		"backwards":                  {10, []uint64{14, 13, 12, 11}, []int{0, 0, 0, 0}},
		"the same file":              {10, []uint64{11, 11, 11, 11}, []int{0, 0, 0, 0}},
		"a step back begins anew":    {10, []uint64{12, 13, 14, 11, 15, 16}, []int{0, 0, least, 0, 0, least}},
		"the next directory goes on": {10, []uint64{12, 13, 14, 21, 22}, []int{0, 0, least, least, 2 * least}},
	} {
		for want, key := range keys {
			var w walk
			for i, n := range x.opens {
				if order, window := w.step(n/10, key(n%10), x.count); window != x.windows[i] || window > 0 && order != want {
					t.Errorf("%s: open %d gives order %d and window %d, want %d and %d", name, i, order, window, want, x.windows[i])
				}
			}
		}
	}
}

func TestNeighboursTellNamesFromInodes(t *testing.T) {
	one, two, ten := metacache.FileKey{Ino: 1, Name: "1"}, metacache.FileKey{Ino: 2, Name: "2"}, metacache.FileKey{Ino: 10, Name: "10"}
	var w walk
	w.step(1, one, 64)
	w.favourNeighbours(ten, func(o metacache.FileOrder) []metacache.FileKey {
		if o == metacache.ByName {
			return []metacache.FileKey{ten}
		}
		return []metacache.FileKey{two}
	})
	if order, _ := w.step(1, ten, 64); order != metacache.ByName {
		t.Errorf("the order is %d", order)
	}
}
