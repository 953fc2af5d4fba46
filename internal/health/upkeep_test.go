package health

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/redundancy"
)

func TestMaintenanceHoldsOnlyWhatItExplains(t *testing.T) {
	host := maintenance.Host{Replicas: []string{"mds1"}, OSTs: []string{"OST1", "dead"}}
	u := Upkeep{Window: &maintenance.Window{Host: host, Expected: []string{"OST1"}}}
	outage := func(effect admin.Severity, names ...string) admin.Finding {
		f := admin.Finding{Kind: admin.KindTargetDown, Effects: []admin.Finding{{Severity: effect}}}
		for _, name := range names {
			f.Targets = append(f.Targets, admin.Affected{Name: name})
		}
		return f
	}
	for name, c := range map[string]struct {
		finding admin.Finding
		held    bool
	}{
		"its server":           {outage(admin.Warning, "OST1", "dead"), true},
		"with lost files":      {outage(admin.Critical, "OST1"), false},
		"another server":       {outage(admin.Warning, "OST2"), false},
		"a disk that was dead": {admin.Finding{Kind: admin.KindTargetDown, Subject: "dead"}, false},
		"its replica":          {admin.Finding{Kind: admin.KindReplicaDown, Subject: "Replica mds1"}, true},
		"another replica":      {admin.Finding{Kind: admin.KindReplicaDown, Subject: "Replica mds2"}, false},
		"degraded files":       {admin.Finding{Kind: admin.KindFilesDegraded}, true},
		"its disk is full":     {admin.Finding{Kind: admin.KindTargetSpace, Subject: "OST1"}, false},
	} {
		found := []admin.Finding{c.finding}
		u.hold(found)
		if found[0].Held != c.held {
			t.Errorf("%s: held is %v", name, found[0].Held)
		}
	}
}

func TestCertificatesAreFindingsOnceOverdue(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, c := range []struct {
		left        time.Duration
		ofDashboard bool
		want        string
	}{{31 * day, false, ""}, {29 * day, false, "expires in"}, {29 * day, true, ""}, {13 * day, true, "expires in"}, {-day, true, "has expired"}} {
		got := ""
		for _, f := range checkCertificates(Overdue(now.Add(c.left-90*day), now.Add(c.left), c.ofDashboard, now), now) {
			got = f.Title
		}
		if (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestPublicReportHasTheVerdictAndNoNames(t *testing.T) {
	copies := redundancy.Status{UnrepairableFiles: 1, Unrepairable: []string{"/private"}}
	down := admin.Warning.Finding(admin.KindTargetDown, "OST1", "is down", "")
	down.Effects = []admin.Finding{admin.Warning.Finding(admin.KindRequestStalled, "A request", "of private", "")}
	r := Report{Redundancy: &Redundancy{Copies: Copies{Status: copies}}}
	r.Health.Findings = []admin.Finding{unrepairable(&copies), down, admin.Hint.Finding(admin.KindQuota, "User private", "", "")}
	r.summarize()
	public := r.Public()
	text, _ := json.Marshal(public)
	if public.Exit != 2 || strings.Contains(string(text), "private") || !strings.Contains(string(text), "OST1") {
		t.Errorf("%s", text)
	}
	if len(r.Redundancy.Status.Unrepairable) != 1 || !strings.Contains(r.Health.Title, "private") {
		t.Errorf("the full report has changed: %+v", r)
	}
}
