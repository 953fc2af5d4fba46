package mgs

import (
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const (
	// reportedBytes is what its reports add to a target in a configuration: state, instance, disk, space and damage.
	reportedBytes = 96
	// spareBytes is for the small fields of a configuration, and for the MDT's replicas.
	spareBytes = 4 << 10
)

// unpagedLocked is the configuration in one frame, or the refusal of a peer for which it is too large.
func (m *MGS) unpagedLocked(s *session) (*wirepb.Config, error) {
	if len(m.targets) <= wire.TargetsMax {
		v := m.viewLocked()
		m.addSecretsLocked(v, s)
		for _, t := range v.Targets {
			t.NodeName = nil // Such a peer does not read it, and it takes room in the one frame.
		}
		if v.SizeVT() <= wire.BodyMax {
			m.noteUnpagedLocked(s)
			return v, nil
		}
	}
	if !s.refused { // A peer that runs already repeats the request without telling anybody.
		s.refused = true
		m.o.Log.Warn("a node is too old for a configuration of this size: upgrade it", "peer", s.peer, "targets", len(m.targets))
	}
	return nil, status.Errorf(status.Refused, "file system %s has %d targets, and this version of strake takes at most %d, in %d KiB: upgrade this node",
		m.o.FSName, len(m.targets), wire.TargetsMax, wire.BodyMax>>10)
}

// noteUnpagedLocked enters a peer that follows the configuration without pages. A request may be served after its connection has ended.
func (m *MGS) noteUnpagedLocked(s *session) {
	if !s.gone {
		m.unpaged[s] = struct{}{}
	}
}

// checkRoomLocked refuses to replace rec's target by pb if an unpaged peer could then not follow the configuration any more. It would
// miss moved targets and revoked nodes. A known target is refused only for a longer failure domain.
func (m *MGS) checkRoomLocked(rec *record, pb *wirepb.Target) error {
	isNew := rec.pb == nil
	if !isNew && len(pb.FailureDomain) <= len(rec.pb.FailureDomain) {
		return nil
	}
	var old *session
	for s := range m.unpaged {
		if old == nil || s.peer < old.peer {
			old = s
		}
	}
	if old == nil {
		return nil
	}
	if isNew && len(m.targets) >= wire.TargetsMax {
		return status.Errorf(status.Refused, "the file system has %d targets already, the most that the version of strake on %s takes: upgrade that node first",
			len(m.targets), old.peer)
	}
	rest := wirepb.Config{Params: m.params, Pools: m.pools, Revoked: m.revoked(), Nodemaps: m.nodemaps.encoded}
	size := rest.SizeVT() + spareBytes + pb.SizeVT() + reportedBytes
	for _, r := range m.targets {
		if r != rec {
			size += r.pb.SizeVT() + reportedBytes
		}
	}
	if size > wire.BodyMax {
		return status.Errorf(status.Refused, "with %s the configuration would exceed %d KiB, the most that the version of strake on %s takes: "+
			"upgrade that node first, or give the OSSs shorter names with --failure-domain, or fewer addresses", pb.Name, wire.BodyMax>>10, old.peer)
	}
	return nil
}
