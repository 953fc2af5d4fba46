package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/alert"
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

func TestALimitIsNamedAndHidesNoHang(t *testing.T) {
	c := withOST(StateActive, Copies{}, time.Now())
	held := StalledRequest{Target: "OST0", WaitedMs: 20 * StallMs, Limited: true}
	c.Processes = []Process{{Stalled: []StalledRequest{held}, Backlogs: []Backlog{{"OST0", "slow", StallMs}}}}
	if f := Summarize(c).Findings[1]; f.Severity != admin.Hint || !strings.Contains(f.Title, "rate limit slow") {
		t.Errorf("a request that the limit holds: %+v", f)
	}
	c.Processes = append(c.Processes, Process{Stalled: []StalledRequest{{Target: "OST0", WaitedMs: StallMs}}})
	if f := Summarize(c).Findings[1]; f.Severity != admin.Warning || !strings.Contains(f.Title, "30 s") {
		t.Errorf("another client's request beside it: %+v", f)
	}
}

func TestAnOutageHasTheNameOfTheNode(t *testing.T) {
	stored := &wirepb.Target{Name: []byte("OST0"), Server: []byte("host (pid 7)"), NodeName: []byte("oss1")}
	now := time.Now()
	c := NewCluster("fs", []TargetReport{ReportOf(stored, "a:1")}, now, now)
	if got, want := c.outages()[0].Sentence(), "OSS oss1 (a:1) is down: it has not reported since the MGS started."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestADeadServerLeavesTheFactsOfOthersKnown(t *testing.T) {
	c := withOST(StateUnreachable, Copies{}, time.Now())
	c.Processes = []Process{
		{Origin: Origin{Node: "alive"}, Server: "alive", Targets: []string{"MDT0"}},
		{Origin: Origin{Node: "dead", Stale: true}, Server: "dead", Targets: []string{"OST0"}},
	}
	unknown := c.unknown(new(Details))
	for _, kind := range []admin.FindingKind{admin.KindCrashes, admin.KindCertificate, admin.KindReportUnreadable} {
		u := unknown[slices.IndexFunc(unknown, func(u admin.Unknown) bool { return u.Kind == kind })]
		if known := strings.Join(u.Except, ","); !strings.Contains(known, "alive") || strings.Contains(known, "dead") {
			t.Errorf("%s is known of %q", kind, known)
		}
	}
}
