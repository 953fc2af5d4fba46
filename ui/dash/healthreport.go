package dash

import (
	"fmt"
	"slices"
	"time"
)

// healthReport is the JSON of /api/v1/health and of lctl health --json.
type healthReport struct {
	AtMs   int64  `json:"atMs"`
	FSName string `json:"fsname"`
	Exit   int    `json:"exit"` // of lctl: 0 healthy, 1 warning, 2 critical
	Health health `json:"health"`

	Redundancy *redundancyView `json:"redundancy,omitempty"`
}

// health puts the findings of all pages together.
func (f *feed) health(now time.Time) healthReport {
	o := f.overview(now)
	r := healthReport{AtMs: now.UnixMilli(), FSName: o.FSName, Health: o.Health}
	if o.halted { // What else is known is old, or follows from this.
		r.Exit = 2
		return r
	}
	r.Redundancy = o.Redundancy
	h := &r.Health
	h.Findings = slices.Clone(h.Findings)
	parts := []health{f.allRecovery(now).Health, f.allLocks(now).Health, clientsBeside(f.allClients(now, maxClients), o.Targets), f.allTables(now).Health}
	if f.quotas.ask != nil {
		quota := f.quotas.view(f.registry, now).Health
		for i := range quota.Findings {
			quota.Findings[i].Tone = toneWarn // one user at a limit is not critical for the file system
		}
		parts = append(parts, quota)
	}
	excused := o.excusedSubjects(f.others(now), now)
	for _, part := range parts {
		for _, found := range part.Findings {
			if excused[found.Subject] {
				continue
			}
			if !slices.ContainsFunc(h.Findings, func(have finding) bool { return have.Subject == found.Subject && have.Title == found.Title }) {
				h.Findings = append(h.Findings, found)
			}
		}
	}
	slices.SortStableFunc(h.Findings, func(a, b finding) int { return severity(b.Tone) - severity(a.Tone) })
	bad, warn := countTones(h.Findings)
	switch {
	case bad > 0:
		r.Exit, h.Tone = 2, toneBad
	case warn > 0:
		r.Exit, h.Tone = 1, toneWarn
	}
	if n := bad + warn; n > 1 && bad != 1 {
		h.Title = fmt.Sprintf("%d things need attention.", n)
	} else if n > 0 {
		h.Title = h.Findings[0].Subject + " " + h.Findings[0].Title + "."
	}
	return r
}

// clientsBeside judges the clients without their connections to targets that are down. The finding about such a target counts who waits for
// it; one more for each client would bury everything else.
func clientsBeside(v clientsView, targets []targetView) health {
	down := map[string]bool{}
	for i := range targets {
		down[targets[i].Name] = targets[i].State == StateUnreachable || targets[i].Stale || targets[i].excused()
	}
	for i := range v.Clients {
		c := &v.Clients[i]
		c.Broken = slices.DeleteFunc(slices.Clone(c.Broken), func(b importView) bool { return down[b.Target] })
	}
	return judgeClients(&v)
}
