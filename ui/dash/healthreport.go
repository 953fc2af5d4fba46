package dash

import (
	"fmt"
	"math"
	"slices"
	"strings"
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
	if o.halted || o.Problem != "" { // What else is known is old, or follows from this.
		r.Exit = 2
		return r
	}
	r.Redundancy = o.Redundancy
	h := &r.Health
	h.Findings = slices.Clone(h.Findings)
	explained := o.explained(f.others(now), now)
	for i := range o.Targets {
		if name := o.Targets[i].Name; !explained[name] && deactivated(f.registry, name) {
			explained[name] = true
			h.Findings = append(h.Findings, newFinding(toneWarn, name, "is deactivated on all nodes", "Requests to it fail at once. To use it again: lctl activate -P "+name))
		}
	}
	clients := byClient(clientsBeside(f.allClients(now, maxClients), o.Targets).Findings, f.allLocks(now).Health.Findings, &o,
		func() []eventView { return f.newest(f.everybody(now), math.MaxInt) })
	for _, found := range slices.Concat(f.allRecovery(now).Health.Findings, clients, f.allTables(now).Health.Findings,
		f.backups(now).findings(&o, now), f.quotaHints(now)) {
		if !explained[found.Subject] && !slices.ContainsFunc(h.Findings, found.same) {
			h.Findings = append(h.Findings, found)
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

// reconnectTime is how long a client has to find a target again and to report so, before the client counts as the cause.
const reconnectTime = 12 * time.Second

// clientsBeside judges the clients without their connections to targets that are down. The finding about such a target counts who waits for
// it; one more for each client would bury everything else.
func clientsBeside(v clientsView, targets []targetView) health {
	down := map[string]bool{}
	for i := range targets {
		t := &targets[i]
		serves := t.State == StateActive || t.State == StateFull
		justBack := v.AtMs-t.SinceMs < reconnectTime.Milliseconds()
		down[t.Name] = t.down() || t.excused() || !serves || justBack
	}
	explained := func(b importView) bool {
		isDown, exists := down[b.Target]
		removed := !exists && b.Target != "MGS"
		brief := b.LostMs > 0 && b.LostMs < reconnectTime.Milliseconds()
		return isDown || removed || brief || strings.HasPrefix(b.State, "REPLAY")
	}
	for i := range v.Clients {
		c := &v.Clients[i]
		c.Broken = slices.DeleteFunc(slices.Clone(c.Broken), explained)
	}
	return judgeClients(&v)
}
