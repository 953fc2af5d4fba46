package cluster_test

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/server/check"
)

// TestRunningFileSystemIsMended: what is wrong between an MDT and its OSTs is mended while both run and clients work, and nothing is left for a check
// of the folders. Not here are damages that a start mends, or that no target starts with.
func TestRunningFileSystemIsMended(t *testing.T) {
	whole := newStoppedCluster(t)
	for name, c := range storedDamages(t) {
		switch name {
		case "a log record of no OST", "a shorter object", "a longer object", "a changed byte", "a group's record", "an OST's last id", "the last used id", "the last used id's record", "a mark":
			continue
		}
		t.Run(name, func(t *testing.T) {
			stopped := whole.copy(t)
			stopped.t = t
			c.damage(stopped)
			s := newCluster(t, clusterOptions{base: stopped.base, osts: 2})
			m := s.mount(false)
			stop := make(chan struct{})
			var busy sync.WaitGroup
			var calls atomic.Int64
			busy.Go(func() { m.storm(stop, 7, &calls) })
			var all []check.Finding
			set := s.connect(t)
			sum, err := set.Check(t.Context(), check.Options{Repair: true, Settle: 100 * time.Millisecond, Report: func(f check.Finding) { all = append(all, f) }})
			must(t, errors.Join(err, set.Close()))
			for _, f := range all {
				t.Logf("%+v", f)
			}
			if len(all) == 0 || sum.Left != sum.Lost || !sum.Online || !sum.Repair {
				t.Errorf("repair of what runs: %+v", sum)
			}
			close(stop)
			busy.Wait()
			must(t, m.close(t.Context()))
			s.oss.stop()
			s.mds.stop()
			lost := lostBytes[name]
			if slices.ContainsFunc(all, func(f check.Finding) bool { return f.Kind == check.KindMissingObject }) && name == "a destroy record of a file's object" {
				lost = "damaged-data" // The MDT has carried it out at its start.
			}
			if all, sum := stopped.check(false); kindsOf(all) != lost {
				t.Errorf("afterwards: %+v %+v", all, sum)
			}
		})
	}
}
