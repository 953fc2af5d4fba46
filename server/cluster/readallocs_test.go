//go:build !race

package cluster_test

import (
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
)

// Under the race detector a sync.Pool drops a quarter of what it is given, so allocations cannot be counted there.

func TestSteadyReadsAllocateNothing(t *testing.T) {
	d := newData(t, overPipe, 1, osc.Options{})
	f := d.open(t, 1, 1, layout.StripeSizeDefault)
	write(t, f, make([]byte, 1<<20), 0, true)
	b := make([]byte, 4<<10)
	read := func() {
		if _, err := f.ReadAt(bg, b, 64<<10); err != nil {
			t.Error(err)
		}
	}
	read()
	if n := testing.AllocsPerRun(500, read); n >= 1 {
		t.Errorf("%v allocations in a 4 KiB read, client and server together", n)
	}
}
