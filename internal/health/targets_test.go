package health

import (
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

func TestTargetsAreSummedUp(t *testing.T) {
	full := TargetReport{Name: "strake-OST0001", Kind: "OST", Index: 1, State: StateActive, TotalBytes: 100, FreeBytes: 3, AvailBytes: 2}
	tests := map[string]struct {
		targets []TargetReport
		tone    admin.Severity
		title   string
	}{
		"none":       {nil, admin.Hint, "No target has registered yet."},
		"one":        {[]TargetReport{{Name: "a", Kind: "MDT", State: StateActive}}, admin.OK, "The only target is active."},
		"recovering": {[]TargetReport{{Name: "a", Kind: "MDT", State: StateRecovering}}, admin.Transient, "a is recovering."},
		"full":       {[]TargetReport{full}, admin.Critical, "strake-OST0001 is 98 % full."},
		"quite full": {[]TargetReport{{Name: "a", Kind: "OST", State: StateFull, TotalBytes: 100}}, admin.Critical, "a is full."},
		"full MDT":   {[]TargetReport{{Name: "a", Kind: "MDT", State: StateFull}}, admin.Critical, "a is full."},
		"inactive":   {[]TargetReport{{Name: "a", Kind: "OST", State: StateInactive}, {Name: "b", Kind: "MDT", State: StateActive}}, admin.OK, "1 of 2 targets are active, the others are taken out."},
		"two":        {[]TargetReport{full, {Name: "a", Kind: "MDT", State: StateFailed}}, admin.Critical, "2 things need attention."},
		"unknown":    {[]TargetReport{{Name: "a", Kind: "MDT", State: "odd"}}, admin.Warning, "a is odd."},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			h := CheckTargets(NewCluster("", tt.targets, now, now))
			if h.Severity != tt.tone || h.Title != tt.title {
				t.Errorf("%s %q, want %s %q", h.Severity, h.Title, tt.tone, tt.title)
			}
			for _, f := range h.Findings {
				if f.Remedy == "" {
					t.Errorf("no remedy for %q", f.Title)
				}
			}
		})
	}
}

func TestAnUnreadableReportIsAWarning(t *testing.T) {
	now := time.Now()
	c := NewCluster("", []TargetReport{{Name: "a", Kind: "MDT", State: StateActive}}, now, now)
	c.Processes = []Process{{Origin: Origin{Node: "oss1"}, Unreadable: "bad JSON"}}
	if r := Check(c, new(Details)); r.Exit != 1 || r.Health.Title != "oss1 reports what this process does not understand: bad JSON." {
		t.Errorf("exit %d, %q", r.Exit, r.Health.Title)
	}
}
