package mdc

import (
	"testing"

	"github.com/strakefs/strake/fs/fid"
)

func TestBatchesAreSmallWhileManyOpen(t *testing.T) {
	q := closer{inBatch: map[fid.FID]bool{}}
	for i, c := range []struct {
		opens int32
		taken bool
		want  int
	}{
		{crowd - 1, false, batchMax}, {1, false, batchCrowded}, {0, true, batchCrowded}, {-crowd, false, batchCrowded}, {0, true, batchMax},
	} {
		if q.opens(c.opens); c.taken {
			q.take(nil)
		}
		if got := q.full(); got != c.want {
			t.Errorf("step %d: batches of %d, want %d", i, got, c.want)
		}
	}
}
