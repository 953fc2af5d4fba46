package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/alert"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/redundancy"
)

// withOST is a cluster with one OST, which is 96 % full.
func withOST(state string, copies Copies, now time.Time) *Cluster {
	ost := TargetReport{Name: "OST0", Kind: "OST", State: state, Server: "oss1", Address: "h:1", TotalBytes: 100, FreeBytes: 4, AvailBytes: 4}
	c := NewCluster("fs", []TargetReport{{Name: "MDT0", Kind: "MDT", State: StateActive}, ost}, now, now)
	copies.Status.Counted = true
	c.SetCopies(&copies, nil)
	return c
}

func TestNoAlertEndsWhileItsServerIsDead(t *testing.T) {
	var ledger alert.Ledger
	now := time.Now()
	for _, phase := range []struct {
		state  string
		copies Copies
	}{{state: StateActive}, {state: StateUnreachable}, {state: StateStarting}, {StateUnreachable, Copies{Unneeded: []string{"OST0"}}}} {
		for range 5 {
			now = now.Add(time.Minute)
			r := Check(withOST(phase.state, phase.copies, now), new(Details))
			ledger.Observe(r.Observation(alert.Origin{}, now), []string{"ops"})
		}
	}
	var got []string
	for _, m := range ledger.Waiting("ops") {
		got = append(got, string(m.Event)+" "+string(m.Kind))
	}
	if !slices.Equal(got, []string{"begins target-space", "begins target-down"}) {
		t.Errorf("%q", got)
	}
}

func TestMaintenanceShowsTheLastValueAndTheHeldRebuild(t *testing.T) {
	copies := Copies{Status: redundancy.Status{DefaultCopies: 2, FailureDomains: 2, Away: []redundancy.AwayOST{{Target: "OST0"}}}}
	w := &maintenance.Window{Host: maintenance.Host{OSTs: []string{"OST0"}}, Expected: []string{"OST0"}}
	c := withOST(StateUnreachable, copies, time.Now())
	c.SetMaintenance(w)
	f := Check(c, &Details{Upkeep: Upkeep{Window: w}}).Health.Findings[0]
	isLast := func(e admin.Finding) bool { return e.Kind == admin.KindTargetSpace && e.UnknownSinceMs != 0 }
	if !f.Held || !strings.Contains(f.Remedy, "held until") || !slices.ContainsFunc(f.Effects, isLast) {
		t.Errorf("%+v", f)
	}
}

func TestPagesDoNotCallTheUnknownFine(t *testing.T) {
	tables := SummarizeTables(3, nil)
	NoteUnknownTables(&tables, []string{"oss1"})
	for _, h := range []admin.Health{
		CheckQuota(Quota{Master: true, Read: true, Owners: []QuotaOwner{{Missing: true}}}, time.Now()),
		CheckLocks(Locks{Namespaces: []Namespace{{Name: "OST0", Stale: true}}}, time.Now()),
		tables,
	} {
		if h.Severity != admin.Warning || !strings.Contains(h.Title, "known") {
			t.Errorf("%+v", h)
		}
	}
}

func TestAWaitForALimitNamesIt(t *testing.T) {
	for ms, want := range map[int64]admin.Severity{100: admin.Warning, StallMs: admin.Hint} {
		c := withOST(StateActive, Copies{}, time.Now())
		c.Processes = []Process{{Stalled: []StalledRequest{{Target: "OST0", WaitedMs: StallMs}}, Backlogs: []Backlog{{"OST0", "slow", ms}}}}
		if f := Summarize(c).Findings[1]; f.Severity != want || !strings.Contains(f.Title, "rate limit slow") {
			t.Errorf("with a backlog of %d ms: %+v", ms, f)
		}
	}
}

func TestALimitHidesNoHang(t *testing.T) {
	c := withOST(StateActive, Copies{}, time.Now())
	c.Processes = []Process{{Stalled: []StalledRequest{{Target: "OST0", WaitedMs: explainedMs + 1}}, Backlogs: []Backlog{{"OST0", "slow", StallMs}}}}
	if h := Summarize(c); h.Findings[len(h.Findings)-1].Kind != admin.KindRequestStalled {
		t.Errorf("%+v", h)
	}
}
