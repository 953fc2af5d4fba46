package wire

import (
	"encoding/hex"
	"testing"

	"github.com/strakefs/strake/fs/extent"
)

func runsOf(edges ...uint64) (runs []byte) {
	for ; len(edges) > 0; edges = edges[2:] {
		runs = AppendRun(runs, extent.Extent{Start: edges[0], End: edges[1]})
	}
	return runs
}

func TestRunsAsTheyAreDrawn(t *testing.T) {
	runs := runsOf(1, 3, 0x100, 0x105)
	if got := hex.EncodeToString(runs); got != "010000000000000002000000"+"000100000000000005000000" {
		t.Error(got)
	}
	if list, err := ParseRuns(nil, Scattered, runs, 7); err != nil || len(list) != 2 || list[1] != (extent.Extent{Start: 0x100, End: 0x105}) {
		t.Error(list, err)
	}
}

// FuzzParseRuns: what is accepted is in order, and places every byte of the bulk once.
func FuzzParseRuns(f *testing.F) {
	for _, runs := range [][]byte{nil, {1}, runsOf(0, 2, 4, 6), runsOf(4, 6, 0, 2), runsOf(0, 2, 1, 3), runsOf(0, 5), runsOf(0, 3)} {
		f.Add(Scattered, runs, uint16(4))
		f.Add(uint64(7), runs, uint16(4))
	}
	f.Fuzz(func(t *testing.T, offset uint64, runs []byte, size uint16) {
		list, err := ParseRuns(nil, offset, runs, int(size))
		if err != nil {
			return
		}
		var end, sum uint64
		for _, e := range list {
			if e.Start < end || e.End < e.Start {
				t.Fatalf("out of order: %v", list)
			}
			end, sum = e.End, sum+e.Len()
		}
		if sum != uint64(size) || len(list) == 0 || len(list) > RunsMax {
			t.Fatalf("%v for %d bytes", list, size)
		}
	})
}
