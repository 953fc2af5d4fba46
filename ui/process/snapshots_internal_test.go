package process

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/snapshots"
)

func TestHealthDoesNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		read := func(context.Context, snapshots.Order) (snapshots.Status, error) {
			calls++
			time.Sleep(time.Hour)
			return snapshots.Status{Damaged: true}, nil
		}
		tasks := admin.NewTasks()
		defer tasks.Stop(time.Second)
		var s snapshotHealth
		for range 2 {
			if s.get(tasks, read) != nil {
				t.Error("there is a status before the first read has ended")
			}
		}
		tasks.Wait()
		if h := s.get(tasks, read); h == nil || !h.Damaged || calls != 1 {
			t.Errorf("%+v, after %d reads", h, calls)
		}
	})
}
