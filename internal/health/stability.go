package health

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

// This file finds servers that fail again and again, although each time too briefly for an alert.

const (
	// CrashMemory is how long a crash counts.
	CrashMemory = 24 * time.Hour
	// crashesMax is the number of crashes from which they are a warning. Fewer are a hint.
	crashesMax = 3

	// flapsMax failures within flapMemory are flapping. That lasts until there was none for flapMemory.
	flapsMax   = 4
	flapMemory = 15 * time.Minute
)

// checkStability returns the findings about crashes, and those of flapping that no crashes explain.
func (c *Cluster) checkStability(flapping []admin.Finding) (found []admin.Finding) {
	flapping = slices.Clone(flapping)
	for _, p := range c.Processes {
		crashes := slices.DeleteFunc(slices.Clone(p.CrashesMs), func(ms int64) bool { return c.Now.Sub(time.UnixMilli(ms)) > CrashMemory })
		removed := p.Stale && p.Replica == "" && !slices.ContainsFunc(p.Targets, func(name string) bool { return c.Target(name) != nil })
		if len(crashes) == 0 || removed {
			continue
		}
		title := fmt.Sprintf("has had %s within a day, and was last started anew %s ago",
			phrase.Count(len(crashes), "crash or power cut", "crashes or power cuts"), phrase.Age(max(c.Now.UnixMilli()-slices.Max(crashes), 0)))
		f := admin.Hint.Finding(admin.KindCrashes, p.subject(), title,
			"Read its log and the kernel's, which names a process that was killed for memory. "+
				"When the cause is removed, run on its host: lctl set_param process.crashes=clear")
		if len(crashes) >= crashesMax {
			f.Severity = admin.Warning
			for _, effect := range flapping {
				if p.isSubjectOf(effect) {
					f.Effects = append(f.Effects, effect)
				}
			}
			flapping = slices.DeleteFunc(flapping, p.isSubjectOf)
		}
		found = append(found, f)
	}
	return append(found, flapping...)
}

// subject names a server in a finding. Several OSSs of one host may have the same name, so their first target is added.
func (p Process) subject() string {
	if p.Replica != "" || len(p.Targets) == 0 {
		return "Server " + p.Server
	}
	return fmt.Sprintf("Server %s (%s)", p.Server, slices.Min(p.Targets))
}

func (p Process) isSubjectOf(f admin.Finding) bool {
	return f.Subject == replicaSubject(p.Replica) || slices.ContainsFunc(p.Targets, func(name string) bool { return isAbout(&f, name) })
}

// Flaps counts how often servers, disks and replicas fail. The zero value is ready. It is not safe for concurrent use.
type Flaps struct {
	bySubject map[string]*flap
	// since and last are the first and the latest of the checks that have followed each other without a gap.
	since, last time.Time
}

// Unknown says that flapping cannot be ruled out before it has been watched for flapMemory, as by a new leader.
func (h *Flaps) Unknown() []admin.Unknown {
	if h.last.Sub(h.since) >= flapMemory {
		return nil
	}
	return []admin.Unknown{{Kind: admin.KindFlapping, SinceMs: h.since.UnixMilli()}}
}

// flap is the recent failures of one subject.
type flap struct {
	// began has the beginnings of the last flapsMax failures.
	began             []time.Time
	failing, flapping bool
	targets           []admin.Affected
}

func isOutage(f *admin.Finding) bool {
	kinds := []admin.FindingKind{admin.KindTargetDown, admin.KindTargetState, admin.KindReplicaDown, admin.KindReplicaDisk}
	return slices.Contains(kinds, f.Kind) && f.Severity != admin.Transient && !f.Held
}

// Note takes the findings of one check.
func (h *Flaps) Note(found []admin.Finding, now time.Time) {
	if h.bySubject == nil {
		h.bySubject = map[string]*flap{}
	}
	if now.Sub(h.last) > time.Minute {
		h.since = now
	}
	h.last = now
	failing := map[string]bool{}
	for _, f := range found {
		if !isOutage(&f) {
			continue
		}
		failing[f.Subject] = true
		if h.bySubject[f.Subject] == nil {
			h.bySubject[f.Subject] = new(flap)
		}
		h.bySubject[f.Subject].fail(&f, now)
	}
	for subject, one := range h.bySubject {
		one.failing = failing[subject]
		if !one.failing && now.Sub(one.began[len(one.began)-1]) > flapMemory {
			delete(h.bySubject, subject)
		}
	}
}

func (p *flap) fail(f *admin.Finding, now time.Time) {
	if p.failing {
		return
	}
	p.failing = true
	p.began = append(p.began[max(len(p.began)-flapsMax+1, 0):], now)
	if len(p.began) == flapsMax && now.Sub(p.began[0]) <= flapMemory {
		p.flapping = true
	}
	p.targets = nil
	for _, t := range f.Targets {
		p.targets = append(p.targets, admin.Affected{Name: t.Name, Title: "comes and goes with it"})
	}
}

// Findings returns one for each subject that flaps.
func (h *Flaps) Findings(now time.Time) (found []admin.Finding) {
	for _, subject := range slices.Sorted(maps.Keys(h.bySubject)) {
		if one := h.bySubject[subject]; one.flapping && len(found) < MaxFindings {
			title := fmt.Sprintf("keeps failing and coming back: %d times in the last %s", flapsMax, phrase.Age(now.Sub(one.began[0]).Milliseconds()))
			f := admin.Warning.Finding(admin.KindFlapping, subject, title,
				"Calls may pause each time. Check its network, its disk and its log. This ends after 15 min without a failure.")
			f.Targets = one.targets
			found = append(found, f)
		}
	}
	return found
}
