package dash

import (
	"cmp"
	"time"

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
	if copies == nil {
		for _, n := range f.others(now) {
			if n.Home && !n.origin(now).Stale {
				copies = n.Copies
				group = cmp.Or(group, n.Group)
			}
		}
	}
	if v := f.cluster.currentVerdict(now); copies == nil && v != nil && v.Redundancy != nil {
		copies = &v.Redundancy.Copies
	}
	o.cluster.SetCopies(copies, group)
	o.Redundancy = o.cluster.Redundancy
	if o.Redundancy == nil || o.Space == nil {
		return
	}
	for _, name := range o.Redundancy.Unneeded {
		if s := o.cluster.Target(name).Space; s != nil {
			o.Space.TotalBytes -= s.TotalBytes
			o.Space.FreeBytes -= s.FreeBytes
			o.Space.AvailBytes -= s.AvailBytes
		}
	}
}
