package mdt

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/nodemap"
)

// An MDT whose device has stopped closes at once, and nothing that the process shares keeps it in memory.
func TestRestartsInOneProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(c *cluster) {
			c.guard, c.stats, c.shared = nodemap.NewGuard(), stats.NewRegistry(), lockd.NewShared(0)
			c.guard.SetKey(permit.Key{1})
		})
		first := weak.Make(c.h)
		for i := range 3 {
			cl := c.client()
			cl.must(fid.Root, fmt.Sprint("f", i), attr.TypeFile|0o644, withOpen(2))
			if n := c.h.stats.opens.Load(); n != 1 {
				t.Errorf("start %d counts %d open files, want 1", i, n)
			}
			c.dev.Crash()
			began := time.Now()
			if err := c.h.Close(context.Background()); err != nil || time.Since(began) > 0 {
				t.Errorf("Close: %v after %v", err, time.Since(began))
			}
			cl.close()
			c.restart(true)
		}
		synctest.Wait()
		for range 3 { // Pools keep their contents for one more cycle.
			runtime.GC()
		}
		if first.Value() != nil {
			t.Error("the first MDT is still referenced")
		}
	})
}
