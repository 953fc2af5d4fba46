package dash

import (
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/membership"
)

func TestARenamedHostLeavesNoGhost(t *testing.T) {
	now := time.Now()
	replica := func(self string, silent, running time.Duration) *neighbour {
		return &neighbour{said: now.Add(-silent), report: report{SinceMs: 1, AtMs: 1 + running.Milliseconds(), Group: &membership.Status{Self: self}}}
	}
	c := newCluster(nil)
	c.all["old"] = replica("h1", 9*time.Second, time.Hour)
	c.all["renamed"] = replica("h1", 0, time.Second)
	c.all["dead"] = replica("h2", time.Minute, time.Hour)
	c.forgetReplacedLocked()
	if len(c.all) != 2 || c.all["old"] != nil {
		t.Errorf("%v", c.all)
	}
}

func TestACardSelectsOnlyItsServer(t *testing.T) {
	server := func(host, address, ost string) processView {
		return processView{Node: ost, Host: host, Address: address, Targets: []siteTarget{{Name: ost}}}
	}
	all := []processView{server("a", "a:1", "OST0"), server("a", "a:2", "OST1"), server("b", "b:1", "OST2")}
	addMaintenance(all, &maintenance.Window{Host: maintenance.Host{OSTs: []string{"OST1"}}})
	for i, want := range []string{"a:1", "a:2", "b"} {
		if all[i].Selector != want || all[i].InMaintenance != (i == 1) {
			t.Errorf("%+v", all[i])
		}
	}
}

func TestAListKeepsTheHolderThatIsWaitedFor(t *testing.T) {
	r := health.Resource{Holders: make([]health.Party, 100), Waiters: []health.Party{{WaitsFor: []int{77}}}}
	r.Holders[77].Client = "stuck"
	keepFewHolders(&r)
	if len(r.Holders) != listedHolders || r.Holders[0].Client != "stuck" || !slices.Equal(r.Waiters[0].WaitsFor, []int{0}) {
		t.Errorf("%+v", r)
	}
}
