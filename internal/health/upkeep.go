package health

import (
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/alert"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/phrase"
)

// Upkeep is what the process that serves the MDT reports about maintenance, alerts, keys and snapshots.
type Upkeep struct {
	// Window is nil unless a host is in maintenance.
	Window *maintenance.Window `json:"window,omitempty"`
	// Undelivered are the alert destinations whose last delivery has failed.
	Undelivered []alert.Listed `json:"undelivered,omitempty"`
	// Rotating says that old keys wait to be retired.
	Rotating bool `json:"rotating,omitempty"`
	// Snapshots may be nil.
	Snapshots *Snapshots `json:"snapshots,omitempty"`
}

func (u *Upkeep) findings(now time.Time) (found []admin.Finding) {
	found = u.Snapshots.findings(now)
	for _, d := range u.Undelivered {
		found = append(found, admin.Warning.Finding(admin.KindAlertUndelivered, "The alert destination "+d.Name,
			"lacks "+phrase.Count(d.Waiting, "message", "messages")+": "+d.Problem,
			"They are sent again by themselves. Check that every replica reaches it: strake alert test "+d.Name))
	}
	if u.Rotating {
		found = append(found, admin.Hint.Finding(admin.KindCertificate, "The file system's keys", "are being replaced, and the old ones are still trusted",
			"Finish that: strake key retire --wait"))
	}
	if w := u.Window; w != nil {
		name := phrase.Printable(w.Name)
		found = append(found, admin.Hint.Finding(admin.KindMaintenance, "Host "+name,
			"is in maintenance for another "+phrase.Age(max(w.Until.Sub(now).Milliseconds(), 0))+", entered by "+phrase.Printable(w.By),
			"New files avoid it, and its rebuilds and alerts are held. When it is back: strake maintenance leave --wait "+name))
	}
	return found
}

// hold marks the findings that the host in maintenance explains.
func (u *Upkeep) hold(found []admin.Finding) {
	for i := range found {
		f := &found[i]
		f.Held = u.Window != nil && explains(u.Window, f) && countOf(f.Effects, admin.Critical) == 0
	}
}

func explains(w *maintenance.Window, f *admin.Finding) bool {
	switch f.Kind {
	case admin.KindFilesDegraded, admin.KindFewDomains, admin.KindCodeUnfit:
		return len(w.Expected) > 0
	case admin.KindReplicaDown, admin.KindReplicaBehind:
		return f.Severity != admin.Critical && slices.ContainsFunc(w.Replicas, func(name string) bool { return f.Subject == replicaSubject(name) })
	case admin.KindTargetDown, admin.KindTargetState, admin.KindTargetUnreachable:
		isExpected := func(t admin.Affected) bool { return slices.Contains(w.Expected, t.Name) }
		isElsewhere := func(t admin.Affected) bool { return !slices.Contains(w.OSTs, t.Name) }
		if len(f.Targets) == 0 {
			return slices.Contains(w.Expected, f.Subject)
		}
		return slices.ContainsFunc(f.Targets, isExpected) && !slices.ContainsFunc(f.Targets, isElsewhere)
	}
	return false
}
