package dash

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// inOutage reports whether the finding about its server says all about a target.
func (t *targetView) inOutage() bool { return t.Down || t.excused() || t.downAlone() }

// downAlone reports whether an OST is out of use while its server runs and says why.
func (t *targetView) downAlone() bool { return t.Kind == "OST" && t.down() && !t.Down && !t.Stale }

// hostOfServer cuts the process off a peer's name, "host (pid 7)".
func hostOfServer(name string) string {
	host, _, _ := strings.Cut(name, " (pid ")
	return host
}

// outages makes one finding for each server whose targets are down. Those about the files' copies go under it if it is the only one
// that files need, and otherwise beside.
func (o *overview) outages() (found []finding) {
	down, alive := map[string][]*targetView{}, map[string]bool{}
	for i := range o.Targets {
		t := &o.Targets[i]
		server := cmp.Or(t.Address, t.Name)
		if t.downAlone() {
			alive[server] = true
			found = append(found, diskOutage(t))
		} else if t.inOutage() {
			down[server] = append(down[server], t)
		} else {
			alive[server] = true
		}
	}
	for _, server := range slices.Sorted(maps.Keys(down)) {
		found = append(found, outage(down[server], alive[server], o.AtMs))
	}
	effects, needed := o.Redundancy.findings(), func(f finding) bool { return f.Tone != toneIdle }
	i := slices.IndexFunc(found, needed)
	if len(effects) == 0 || i < 0 || slices.ContainsFunc(found[i+1:], needed) || len(o.Redundancy.Status.Away) == 0 {
		return append(found, effects...)
	}
	found[i].Effects = effects // With a lost file no OST counts as covered, so its tone is no milder than theirs.
	return found
}

// diskOutage is the finding about an OST that is downAlone.
func diskOutage(t *targetView) finding {
	tone, _, meanwhile := t.outlook()
	if tone == toneIdle && t.State != StateStopped { // No file needs the disk, but somebody has to see to it.
		tone = toneWarn
	}
	title := "is " + t.State
	if t.State == StateFailed {
		title = "is offline"
	}
	if t.host != "" {
		title += " on " + t.host
	}
	if t.Reason != "" {
		title += ": " + t.Reason
	}
	return newFinding(tone, t.Name, title, strings.TrimSpace(remedy(t.State)+" "+meanwhile))
}

// outage is the finding about one server's targets that are down. runs says that other targets are served at its address.
func outage(targets []*targetView, runs bool, atMs int64) finding {
	first := targets[0] // the MDT, if it is among them
	f := finding{Tone: toneIdle, Subject: strings.TrimSpace(map[string]string{"MDT": "MDS", "OST": "OSS"}[first.Kind] + " " + first.host)}
	if first.Address != "" {
		f.Subject += " (" + first.Address + ")"
	}
	var meanwhile string
	var removal, indices []string
	for _, t := range targets {
		tone, title, next := t.outlook()
		f.Targets = append(f.Targets, affected{t.Name, title})
		if severity(tone) > severity(f.Tone) {
			f.Tone, meanwhile = tone, next
		}
		indices = append(indices, strconv.Itoa(t.Index))
		if !t.unneeded {
			removal = append(removal, "lctl drain "+t.Name)
		}
		removal = append(removal, "lctl del_ost "+t.Name)
	}
	f.Title, f.Remedy = "is down: it has not reported for "+words(first.AgeMs), "Start its process, or check its host and network. "
	if runs {
		f.Title = "runs without " + count(len(targets), "target", "targets") + " that it had"
		if len(targets) == 1 { // The server is sound.
			f.Title = "is missing: " + f.Subject + " " + f.Title
			f.Subject = first.Name
		}
		f.Remedy = "A data directory was wiped or replaced, is not mounted, or is missing from --data. If the data still exists, restart the server with it. "
	} else if first.State == StateUnreachable && first.SinceMs != 0 {
		f.Title = "has been down for " + words(max(atMs-first.SinceMs, 0))
	}
	const spelledOut = 4
	if len(removal) > spelledOut {
		removal = []string{"lctl drain and lctl del_ost, for each OST"}
	}
	if f.Tone == toneBad {
		removal[0] = "with all other servers up, remove the files that lfs find MOUNT --lost --ost " + strings.Join(indices, ",") + " lists, then " + removal[0]
	}
	f.Remedy += meanwhile
	if first.Kind == "OST" {
		f.Remedy += "If the data is gone for good: " + strings.Join(removal, "; ")
	}
	f.Remedy = strings.TrimSpace(f.Remedy)
	return f
}

// outlook says how bad it is that a target is down, and what happens until it is back.
func (t *targetView) outlook() (tone, title, meanwhile string) {
	const covered = "is down, and other copies serve its files"
	switch {
	case t.unneeded:
		return toneIdle, "is down, and no file needs it", ""
	case t.covered == nil:
		return toneBad, "is down", "Calls that need it wait, and go on when it is back. "
	case t.covered.RebuildInSeconds > 0:
		return toneWarn, covered, "Otherwise its copies are made anew on other OSTs in " + words(1000*t.covered.RebuildInSeconds) + " (lod.*.rebuild_delay). "
	}
	return toneWarn, covered, "Its copies are being made anew wherever another failure domain has room. "
}

// addCutOff adds to the findings about targets how many clients wait for them.
func (o *overview) addCutOff(all []*neighbour, now time.Time) {
	waiting := map[string]int{}
	for _, n := range all {
		if n.Client != nil && !n.origin(now).Stale {
			for _, i := range n.Client.Broken {
				waiting[i.Target]++
			}
		}
	}
	for i := range o.Targets {
		if t := &o.Targets[i]; t.excused() {
			delete(waiting, t.Name)
		}
	}
	for i := range o.Health.Findings {
		f, most := &o.Health.Findings[i], 0
		for _, t := range append([]affected{{Name: f.Subject}}, f.Targets...) {
			most = max(most, waiting[t.Name])
			delete(waiting, t.Name) // once for each target
		}
		if most > 0 {
			f.Title += "; " + count(most, "client waits", "clients wait")
		}
	}
}

// target finds a target of the file system, or returns nil.
func (o *overview) target(name string) *targetView {
	for i := range o.Targets {
		if o.Targets[i].Name == name {
			return &o.Targets[i]
		}
	}
	return nil
}

// retired reports whether a process is an OSS that is gone, and whose OSTs were all removed or are served by another process.
func (o *overview) retired(n *neighbour, now time.Time) bool {
	return o.Problem == "" && n.Group == nil && len(n.Targets) > 0 && n.origin(now).Stale &&
		!slices.ContainsFunc(o.Targets, func(t targetView) bool { return t.Node == n.node })
}

// explained are the subjects about which other pages have nothing to add: targets that are down or removed, and their processes.
func (o *overview) explained(all []*neighbour, now time.Time) map[string]bool {
	subjects := map[string]bool{}
	for _, n := range all {
		subjects[n.node] = len(n.Targets) > 0 && n.origin(now).Stale
		for i := range n.Targets {
			subjects[n.Targets[i].Name] = len(o.Targets) > 0
		}
	}
	for i := range o.Targets {
		subjects[o.Targets[i].Name] = o.Targets[i].inOutage()
	}
	return subjects
}
