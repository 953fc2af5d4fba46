package rebuild

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/heal"
)

// healthyFiles has a file with two copies in sync for each FID.
type healthyFiles struct{ fileStore }

func (healthyFiles) File(f fid.FID) (*heal.File, error) {
	file := situationOf("a b", 2, "01i 12i", "").file
	file.FID = f
	return file, nil
}

// steppedQueue is a job queue whose steps wait until the test sends their results.
type steppedQueue struct {
	*jobQueue
	results chan error
	begun   [stepCount]atomic.Int64
}

func newSteppedQueue(t *testing.T) *steppedQueue {
	v := situationOf("a b", 2, "01i 12i", "").view
	q := &steppedQueue{results: make(chan error)}
	q.jobQueue = newJobQueue(t.Context(), queueOptions{
		files: healthyFiles{}, view: func() *view { return v }, nameOf: fid.FID.String,
		policy: &codingPolicy{now: func() int64 { return 0 }, epochs: noEpochs},
		log:    slog.New(slog.DiscardHandler), failed: stats.NewRegistry().Counter("failed", "Failed steps."),
		run: func(ctx context.Context, s step, _ work) error {
			q.begun[s].Add(1)
			select {
			case err := <-q.results:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		},
	})
	t.Cleanup(q.stop)
	return q
}

func (q *steppedQueue) wantBegun(t *testing.T, s step, want int) {
	t.Helper()
	synctest.Wait()
	if got := q.begun[s].Load(); got != int64(want) {
		t.Fatalf("%v has begun %d times, want %d", s, got, want)
	}
}

func TestQueueRunsOneStepOfAFileAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSteppedQueue(t)
		for range 3 {
			q.noteDamage(fid.FID{OID: 1})
			q.wantBegun(t, stepRepair, 1)
		}
		q.results <- nil
		q.wantBegun(t, stepRepair, 2) // The first run may have missed the later damage.
		q.results <- nil
		q.wantBegun(t, stepRepair, 2)
		if q.reviewDue(false) != idleTick {
			t.Error("a job is left")
		}
	})
}

func TestQueueRetriesAfterABackoffOrInANewView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSteppedQueue(t)
		f := fid.FID{OID: 1}
		q.noteDamage(f)
		q.results <- errDamaged
		synctest.Wait()
		q.reviewDue(false)
		q.wantBegun(t, stepRepair, 1)
		if got := q.unrepairableFiles(); !slices.Equal(got, []fid.FID{f}) {
			t.Errorf("unrepairable: %v", got)
		}
		time.Sleep(firstBackoff)
		q.reviewDue(false)
		q.wantBegun(t, stepRepair, 2)
		q.results <- errDamaged
		synctest.Wait()
		q.reviewDue(true)
		q.wantBegun(t, stepRepair, 3)
		q.results <- nil
		synctest.Wait()
		if got := q.unrepairableFiles(); len(got) > 0 {
			t.Errorf("unrepairable after a repair: %v", got)
		}
	})
}

func TestFullLaneDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSteppedQueue(t)
		_, workers := laneRepair.pool()
		for i := range workers + 2 {
			q.noteDamage(fid.FID{OID: uint32(i)})
		}
		q.wantBegun(t, stepRepair, workers)
		q.results <- nil
		q.wantBegun(t, stepRepair, workers+1)
		q.noteFence(fid.FID{Seq: 1}, 100)
		q.wantBegun(t, stepTidy, 1)
	})
}
