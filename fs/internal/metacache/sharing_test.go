package metacache

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
)

func TestSeriesStep(t *testing.T) {
	const first = seriesMin * givenUpPerRecall
	next := recall{dir: 1, name: "b", bits: ldlm.Full}
	for name, x := range map[string]struct {
		// The entry "a" of directory 1 is recalled so many times, and after the gap comes r, once for each element of want.
		before int
		gap    time.Duration
		r      recall
		count  int
		want   []int
	}{
		"too short at first":    {seriesMin - 2, 0, next, 1000, []int{0, first}},
		"more with each recall": {seriesMin - 1, seriesGap, next, 1000, []int{first, first + givenUpPerRecall}},
		"each entry once":       {seriesMin - 1, 0, next, first + 5, []int{first, 5, 0}},
		"bounded":               {givenUpMax, 0, next, 1 << 20, []int{givenUpMax}},
		"after a pause":         {seriesMin, seriesGap + 1, next, 1000, []int{0}},
		"the same name":         {seriesMin, 0, recall{dir: 1, name: "a", bits: ldlm.Full}, 1000, []int{0}},
		"another directory":     {seriesMin, 0, recall{dir: 2, name: "b", bits: ldlm.Full}, 1000, []int{0}},
		"other bits":            {seriesMin, 0, recall{dir: 1, name: "b", bits: ldlm.DOM}, 1000, []int{0}},
		"another creator":       {seriesMin, 0, recall{dir: 1, name: "b", bits: ldlm.Full, created: true}, 1000, []int{0}},
		"another type":          {seriesMin, 0, recall{dir: 1, name: "b", bits: ldlm.Full, isDir: true}, 1000, []int{0}},
	} {
		var s series
		now := time.Unix(1, 0)
		for range x.before {
			s.step(now, recall{dir: 1, name: "a", bits: ldlm.Full}, x.count)
		}
		for i, want := range x.want {
			if entries, total := s.step(now.Add(x.gap), x.r, x.count); entries != want || total < entries || total > givenUpMax {
				t.Errorf("%s: recall %d gives up %d entries of %d in all, want %d", name, i, entries, total, want)
			}
		}
	}
}
