package dash

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/redundancy"
)

// A host with an OST and a mount is gone. What that means for health depends on the copies.
func TestHealthWithoutAHost(t *testing.T) {
	const ost = "strake-OST0001"
	away := []redundancy.AwayOST{{Target: ost, RebuildInSeconds: 300}}
	for name, c := range map[string]struct {
		status redundancy.Status
		link   string // of the MDT to the OST
		exit   int
		says   string
	}{
		"never mirrored":      {redundancy.Status{Counted: true, DefaultCopies: 1}, "DISCONN", 2, "1 client waits"},
		"not counted":         {redundancy.Status{DefaultCopies: 2}, "DISCONN", 2, "has not reported"},
		"the MDT is not sure": {redundancy.Status{Counted: true, DefaultCopies: 2}, health.ImportFull, 2, "has not reported"},
		"degraded":            {redundancy.Status{Counted: true, DegradedFiles: 7, Away: away}, "DISCONN", 1, "anew on other OSTs in 5 min"},
		"unplaced":            {redundancy.Status{Counted: true, DegradedFiles: 7, UnplacedFiles: 7, Away: away}, "DISCONN", 1, "--failure-domain"},
		"lost":                {redundancy.Status{Counted: true, DegradedFiles: 7, LostFiles: 1, Away: away}, "DISCONN", 2, "1 file without a usable copy"},
		"too few domains":     {redundancy.Status{Counted: true, DefaultCopies: 3}, "DISCONN", 1, "2 failure domains for 3 copies"},
		"rebuilt":             {redundancy.Status{Counted: true, DefaultCopies: 2}, "DISCONN", 0, "lctl del_ost " + ost},
	} {
		t.Run(name, func(t *testing.T) {
			f := &feed{cluster: newCluster(nil), reporter: &reporter{}, registry: stats.NewRegistry(), paths: newResolver(nil), wanted: &wanted{},
				recoveries: newRecoveries(nil), quotas: newQuotas(nil), forecast: func(*health.Space, time.Time) *forecastView { return nil }}
			f.poller = newPoller(func(context.Context) (ClusterView, error) {
				return ClusterView{Nodes: []Node{{Host: "b", Address: "b:1", Age: time.Minute}}, Targets: []Target{
					{Name: "strake-MDT0000", Kind: "MDT", State: StateActive, Address: "a:1"},
					{Name: ost, Kind: "OST", State: StateUnreachable, Address: "b:1", Age: time.Minute},
				}}, nil
			}, time.Second)
			f.poller.refresh(t.Context())
			now := f.poller.asked
			c.status.FailureDomains = 2
			broken := []health.Import{{Name: "osp." + ost, Target: ost, Severity: admin.Warning, Active: true, State: c.link}}
			f.cluster.all["a"] = &neighbour{node: "a", said: now, report: report{AtMs: now.UnixMilli(), Home: true, Imports: broken,
				Client: &clientCard{Broken: broken}, Copies: health.CopiesOf(&c.status, broken)}}
			f.cluster.all["b"] = &neighbour{node: "b", said: now, gone: true, report: report{Client: &clientCard{}, Targets: []targetCard{{Name: ost}}}}
			got := f.health(now)
			if got.Exit != c.exit || (got.Health.Severity == admin.OK) != (c.exit == 0) || !strings.Contains(fmt.Sprint(got.Health), c.says) {
				t.Errorf("status %d, want %d and %q: %+v", got.Exit, c.exit, c.says, got.Health)
			}
			if f.critical(now) != (c.exit == 2) {
				t.Error("health_check does not agree")
			}
			f.poller.view = ClusterView{Targets: f.poller.view.Targets[:1]}
			f.cluster.all["a"].Imports, f.cluster.all["a"].Client = nil, nil
			if got := f.health(now); c.exit == 0 && got.Exit != 0 {
				t.Errorf("after del_ost: %+v", got.Health)
			}
		})
	}
}
