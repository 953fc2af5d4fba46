package dash

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// ownCopies is the report of this process. Its connections are read only where they matter, since there is one for each OST.
func (f *feed) ownCopies(self *Self, now time.Time) *health.Copies {
	if self.Redundancy == nil || !self.Redundancy.Mirrored() {
		return health.CopiesOf(self.Redundancy, nil)
	}
	imports := f.recoveries.imports(f.registry, now)
	return health.CopiesOf(f.self().Redundancy, imports)
}

// addRedundancy adds what the MDT knows of copies, if that is current. OSTs that no file needs do not count as space.
func (f *feed) addRedundancy(o *overview, now time.Time) {
	self := f.self()
	copies, group := f.ownCopies(&self, now), self.Group
	reportedAt := now
	if copies == nil {
		for _, n := range f.others(now) {
			if n.Home && !n.origin(now).Stale {
				copies = n.Copies
				reportedAt = n.said
				group = cmp.Or(group, n.Group)
			}
		}
	}
	if v := f.cluster.currentLeaderHealth(now); copies == nil && v != nil && v.Redundancy != nil {
		copies = &v.Redundancy.Copies
	}
	if v := f.cluster.leaderHealth.Load(); v != nil && v.fetchedAt.After(reportedAt) && v.knowsMoreOutages(copies) {
		copies = &v.Redundancy.Copies
	}
	o.cluster.SetCopies(copies, group)
	o.Redundancy = o.cluster.Redundancy
	if o.Redundancy == nil {
		return
	}
	coding := &o.Redundancy.Status.Coding
	coding.Thaws = slices.Clone(coding.Thaws) // They are the report's.
	for i := range coding.Thaws {
		coding.Thaws[i].File = printable(coding.Thaws[i].File)
	}
	if o.Space == nil {
		return
	}
	available := map[string]uint64{} // by failure domain
	for i := range o.Targets {
		if t := &o.Targets[i]; t.Kind == "OST" && t.Space != nil && !t.Down && t.Severity != admin.Critical && t.State != StateInactive {
			available[t.FailureDomain] += t.Space.AvailBytes
		}
	}
	usable, coded := o.Redundancy.Status.UsableByDefault(slices.Collect(maps.Values(available)))
	o.UsableBytes = &usable
	o.UsableCoded = coded
	for _, name := range o.Redundancy.Unneeded {
		if s := o.cluster.Target(name).Space; s != nil {
			o.Space.TotalBytes -= s.TotalBytes
			o.Space.FreeBytes -= s.FreeBytes
			o.Space.AvailBytes -= s.AvailBytes
		}
	}
}
