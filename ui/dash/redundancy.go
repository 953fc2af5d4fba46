package dash

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// copiesReport is what the MDT's process reports about the copies of files.
type copiesReport struct {
	Status redundancy.Status `json:"status"`
	// Unneeded are the OSTs that the MDT knows to be down and to have no object of any file.
	Unneeded []string `json:"unneeded,omitempty"`
}

// redundancyView answers what may fail. Its status is what lctl rebuild_status --json prints.
type redundancyView struct {
	copiesReport
	Tolerance redundancy.Tolerance `json:"tolerance"`
}

// copiesOf makes the report of a process that has the MDT. That an OST is not among Status.Away says nothing until the MDT has lost it too,
// which can be later than the MGS does. Precondition: s was read after imports.
func copiesOf(s *redundancy.Status, imports []importView) *copiesReport {
	if s == nil {
		return nil
	}
	r := &copiesReport{Status: *s}
	r.Status.Away, r.Status.Moves = append([]redundancy.AwayOST{}, s.Away...), append([]redundancy.Move{}, s.Moves...) // Pages count on lists.
	for _, i := range imports {
		down := strings.HasPrefix(i.Name, "osp.") && i.State != stateFull
		if down && s.Counted && s.Mirrored() && r.away(i.Target) == nil {
			r.Unneeded = append(r.Unneeded, i.Target)
		}
	}
	return r
}

func (r *copiesReport) away(target string) *redundancy.AwayOST {
	if i := slices.IndexFunc(r.Status.Away, func(a redundancy.AwayOST) bool { return a.Target == target }); i >= 0 {
		return &r.Status.Away[i]
	}
	return nil
}

func (t *targetView) down() bool {
	return t.Stale || t.State == StateUnreachable || t.State == StateStopped || t.State == StateFailed || t.State == StateHung || t.away
}

// ownCopies is the report of this process. Its connections are read only where they matter, since there is one for each OST.
func (f *feed) ownCopies(self *Self, now time.Time) *copiesReport {
	if self.Redundancy == nil || !self.Redundancy.Mirrored() {
		return copiesOf(self.Redundancy, nil)
	}
	imports := f.recoveries.imports(f.registry, now)
	return copiesOf(f.self().Redundancy, imports)
}

// addRedundancy judges an overview anew with what the MDT knows of copies, if that is current.
func (f *feed) addRedundancy(o *overview, now time.Time) {
	self := f.self()
	copies := f.ownCopies(&self, now)
	if copies == nil {
		for _, n := range f.others(now) {
			if n.Home && !n.origin(now).Stale {
				copies, self.Group = n.Copies, cmp.Or(self.Group, n.Group)
			}
		}
	}
	if copies == nil || o.Problem != "" || len(o.Targets) == 0 {
		return
	}
	hosts := map[string]bool{}
	for i := range o.Targets {
		if t := &o.Targets[i]; t.Kind == "OST" && !t.down() {
			hosts[redundancy.HostOf(t.Address)] = true
		}
	}
	o.Redundancy = &redundancyView{copiesReport{Status: copies.Status}, redundancy.Tolerate(&copies.Status, self.Group, len(hosts))}
	o.judgeWithCopies(copies)
}

// judgeWithCopies makes a warning of an OST that is down while other copies serve its files, and a hint of one that no file needs.
func (o *overview) judgeWithCopies(r *copiesReport) {
	for i := range o.Targets {
		t := &o.Targets[i]
		if away := r.away(t.Name); t.down() && away != nil && r.Status.Counted && r.Status.LostFiles+r.Status.UnrepairableFiles == 0 && r.Status.Mirrored() {
			t.covered = away
		} else if t.down() && slices.Contains(r.Unneeded, t.Name) {
			t.Tone, t.unneeded, o.Redundancy.Unneeded = toneIdle, true, append(o.Redundancy.Unneeded, t.Name)
			if s := t.Space; s != nil && o.Space != nil {
				o.Space = &space{o.Space.TotalBytes - s.TotalBytes, o.Space.FreeBytes - s.FreeBytes, o.Space.AvailBytes - s.AvailBytes}
			}
		}
	}
	o.Health = judge(o)
}

// findings is empty for a nil view.
func (v *redundancyView) findings() (found []finding) {
	if v == nil {
		return nil
	}
	for _, f := range v.Status.Findings() {
		found = append(found, newFinding(toneOfSeverity(f.Severity), f.Subject, f.Title, f.Remedy))
	}
	return found
}

// excused reports whether a target is down without keeping anybody waiting.
func (t *targetView) excused() bool { return t.unneeded || t.covered != nil }

// critical is poller.critical without the OSTs that copies stand in for.
func (f *feed) critical(now time.Time) bool {
	if !f.poller.critical(now) {
		return false
	}
	f.poller.mu.Lock()
	asked := f.poller.asked
	f.poller.mu.Unlock()
	o := f.poller.overview(asked)
	f.addRedundancy(&o, now)
	return o.Health.Tone == toneBad
}
