package mgs

import (
	"bytes"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file decides whether an OST whose server reports a sick disk counts as away. Only the MGS sees all disks.

const (
	reasonMax = 240
	// reasonsBytes bounds the reasons in one configuration. It is a part of spareBytes.
	reasonsBytes = 2 << 10
	// slowGrace lets the other servers report, if one cause has slowed all disks.
	slowGrace = 3 * time.Second
)

// sickness is what the MGS knows of a target's disk.
type sickness struct {
	reason []byte
	away   bool
	// outlier is since when the OST has been slow among sound ones.
	outlier time.Time
}

// peers describes the OSTs that serve now.
type peers struct {
	sound, sick int
	// poolSick says that a pool of the OST in question has no sound member.
	poolSick bool
}

func isSick(state string) bool { return state == "slow" || state == "hung" || state == "stalled" }

// step takes a report. An OST that does nothing is away if any other works. A slow one is still of use, so it is away only as an exception.
func (s *sickness) step(state string, p peers, now time.Time) {
	if state != "slow" || p.sound < p.sick || p.poolSick {
		s.outlier = time.Time{}
		s.away = isSick(state) && state != "slow" && p.sound > 0
		return
	}
	if s.outlier.IsZero() {
		s.outlier = now
	}
	s.away = s.away || now.Sub(s.outlier) >= slowGrace
}

// reviewDiskLocked follows a report of r, and reports whether the state of its disk has changed.
func (m *MGS) reviewDiskLocked(r *record, reason []byte) bool {
	was := r.sickness.away
	r.sickness.reason = bytes.Clone(reason[:min(len(reason), reasonMax)])
	var p peers
	if r.pb.Kind == KindOST && isSick(r.state) {
		p = m.peersLocked(layout.OSTIndex(r.pb.Index))
	}
	r.sickness.step(r.state, p, time.Now())
	return r.sickness.away != was
}

func (m *MGS) peersLocked(of layout.OSTIndex) (p peers) {
	sound := make(map[layout.OSTIndex]bool)
	for k, r := range m.targets {
		switch {
		case k.kind != KindOST || r.owner == nil || time.Since(r.reported) > AliveTime:
		case isSick(r.state):
			p.sick++
		case r.state == "serving" || r.state == "full":
			sound[layout.OSTIndex(k.index)] = true
		}
	}
	p.sound = len(sound)
	p.poolSick = slices.ContainsFunc(m.pools, func(pool *wirepb.Pool) bool {
		members := layout.OSTsOf(pool.Osts)
		return slices.Contains(members, of) && !slices.ContainsFunc(members, func(i layout.OSTIndex) bool { return sound[i] })
	})
	return p
}

func isOffline(t *wirepb.Target) bool { return len(t.Reason) > 0 && t.Instance == 0 }

// noteOfflineLocked takes the report of an OST that its server does not serve, and frees its place. A server that has started without the
// disk could not register it, so the host that has served it last is believed too.
func (m *MGS) noteOfflineLocked(s *session, t *wirepb.Target) {
	r := m.targets[targetKey{t.Kind, t.Index}]
	if r == nil || t.Kind != KindOST {
		return
	}
	if r.owner == s || (r.owner == nil && s.servedLast(r.pb, t)) {
		r.owner = nil
		r.reported = time.Now()
		r.state = string(t.State[:min(len(t.State), 64)])
		r.sickness.reason = bytes.Clone(t.Reason[:min(len(t.Reason), reasonMax)])
	}
}

func (s *session) servedLast(stored, reported *wirepb.Target) bool {
	id := s.conn.Identity()
	if id.Proof == rpc.InProcess {
		id.ID = auth.HomeID
	}
	unclaimedOrOwn := stored.Node == 0 || stored.Node == id.ID
	mayOwn := id.Proof == rpc.Unproven || (id.May(rpc.RoleOSS) && unclaimedOrOwn)
	return mayOwn && bytes.Equal(stored.FailureDomain, reported.FailureDomain)
}

// trimReasons keeps a configuration within a frame when many disks fail at once. The states remain.
func trimReasons(targets []*wirepb.Target) {
	left := reasonsBytes
	for _, t := range targets {
		left -= len(t.Reason)
		if left < 0 {
			t.Reason = nil
		}
	}
}
