package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/redundancy"
)

func codingFindings(s redundancy.Status) []admin.Finding {
	s.Counted, s.DefaultCopies = true, 1
	c := Cluster{Redundancy: &Redundancy{Copies: Copies{Status: s}}}
	return slices.Concat(c.outages(), c.checkCoding())
}

func TestFindingsAboutCoding(t *testing.T) {
	type (
		status = redundancy.Status
		coding = redundancy.Coding
	)
	wide := coding{Default: "4+2", DefaultMirrors: 3, DefaultDomains: 6}
	waiting := wide
	waiting.Unfit = []redundancy.UnfitCode{{Code: "4+2", Files: 7, Needs: 6, Has: 3}}
	inPool := coding{Unfit: []redundancy.UnfitCode{{Code: "2+1", Pool: "fast", Files: 1, Needs: 3, Has: 2}}}
	for name, c := range map[string]struct {
		status   status
		severity admin.Severity
		says     string // empty for no finding
	}{
		"no coding":        {status: status{FailureDomains: 1}},
		"enough domains":   {status: status{FailureDomains: 6, Coding: wide}},
		"a domain is full": {status: status{FailureDomains: 5, FullOSTs: []string{"a"}, Coding: wide}},
		"the default":      {status{FailureDomains: 3, Coding: wide}, admin.Warning, "new files stay mirrored (default_ec=4+2 needs 6, it has 3)"},
		"its files":        {status{FailureDomains: 3, Coding: waiting}, admin.Warning, ": 7 files stay mirrored (4+2 needs 6, it has 3) Each"},
		"a pool":           {status{FailureDomains: 6, Coding: inPool}, admin.Warning, "1 file stays mirrored (2+1 needs 3, the pool fast has 2)"},
		"paused":           {status{Coding: coding{WaitingFiles: 2, Paused: true}}, admin.Warning, "Upgrade strake there"},
		"held":             {status{Coding: coding{WaitingFiles: 2, HeldFiles: 2, Held: []string{"/a"}}}, admin.Hint, "snapshots keep mirrored: /a and others"},
		"hurried":          {status{Coding: coding{WaitingFiles: 2, Hurried: true}}, admin.Hint, "lod.*.ec_delay"},
		"a mismatch":       {status{Coding: coding{MismatchFiles: 2, Mismatches: []string{"/a\n"}}}, admin.Critical, `"/a\n" and others`},
		"degraded":         {status{DegradedFiles: 1, UnplacedFiles: 1, Coding: coding{CodedFiles: 1}}, admin.Warning, "or coded object"},
		"lost":             {status{LostFiles: 1, Coding: coding{CodedFiles: 1}}, admin.Critical, "than parity makes up for"},
	} {
		t.Run(name, func(t *testing.T) {
			found := codingFindings(c.status)
			if c.says == "" && len(found) == 0 {
				return
			}
			if c.says == "" || len(found) != 1 || found[0].Severity != c.severity || !strings.Contains(found[0].Title+" "+found[0].Remedy, c.says) {
				t.Errorf("%+v, want %v and %q", found, c.severity, c.says)
			}
		})
	}
}

func TestMaintenanceExplainsAMissingDomainButNoMismatch(t *testing.T) {
	code := redundancy.Coding{Default: "2+1", DefaultMirrors: 2, DefaultDomains: 3, MismatchFiles: 1}
	found := codingFindings(redundancy.Status{FailureDomains: 2, Coding: code})
	u := Upkeep{Window: &maintenance.Window{Expected: []string{"strake-OST0002"}}}
	u.hold(found)
	if len(found) != 2 || !found[0].Held || found[1].Held {
		t.Errorf("%+v", found)
	}
}

func TestPublicReportNamesNoCodedFile(t *testing.T) {
	s := redundancy.Status{Coding: redundancy.Coding{MismatchFiles: 1, Mismatches: []string{"/private"}, Thaws: []redundancy.Thaw{{File: "/private"}}}}
	r := Report{Health: admin.Health{Findings: codingFindings(s)}, Redundancy: &Redundancy{Copies: Copies{Status: s}}}
	public := r.Public()
	if text := fmt.Sprint(public.Health, *public.Redundancy); strings.Contains(text, "private") || public.Exit != 2 {
		t.Errorf("status %d: %s", public.Exit, text)
	}
}
