package incarnation

import (
	"slices"

	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Meeting is what an OST knows when an MDT connects.
type Meeting struct {
	// Proof is the MDT's, and Replicated says that it leads a group.
	Proof      *wirepb.Proof
	Replicated bool
	// OSTBehind says that the OST's history lacks the position in Proof.
	OSTBehind bool
	// Last is the MDT that the OST has served last.
	Last MDT
}

// MDT is what an OST remembers of an MDT.
type MDT struct {
	Position
	// Restore is as in wirepb.Proof.
	Restore    uint64
	Replicated bool
}

// Decision is the result of a Meeting.
type Decision struct {
	Verdict wirepb.ConnectReply_Verdict
	// Descends says that the MDT's history contains Meeting.Last. Otherwise the OST's baseline means nothing to this MDT.
	Descends bool
	// IgnoreEpoch says that the OST may have its epoch from an old copy of this group's MDT, which must not keep the group out.
	IgnoreEpoch bool
}

// Refuses reports whether the OST keeps the MDT out.
func (d Decision) Refuses() bool { return d.Verdict >= wirepb.ConnectReply_CHALLENGE }

// Decide finds which side of a meeting is outdated, if any.
func Decide(m Meeting) Decision {
	d := Decision{Verdict: wirepb.ConnectReply_CURRENT, Descends: reaches(m.Proof, m.Last.Position)}
	if m.OSTBehind {
		d.Verdict = wirepb.ConnectReply_OST_OUTDATED
	}
	switch {
	case d.Descends, m.Proof.TakesOver, m.missedRestore():
	case !misses(m.Proof, m.Last.Position):
		d.Verdict = wirepb.ConnectReply_CHALLENGE
	case m.forked():
		d.Verdict = wirepb.ConnectReply_OST_OUTDATED
	case !m.OSTBehind: // An outdated OST is no evidence against an MDT: it may remember one that a restore has replaced.
		d.Verdict = wirepb.ConnectReply_MDT_OUTDATED
	}
	d.IgnoreEpoch = d.Verdict == wirepb.ConnectReply_OST_OUTDATED && m.Replicated && m.Proof.Restore >= m.Last.Restore
	return d
}

// reaches reports whether a proof says that its MDT has been at p.
func reaches(proof *wirepb.Proof, p Position) bool {
	covers := func(end *wirepb.Position) bool {
		return end.GetIncarnation() == p.Incarnation && end.GetCommitted() >= p.Committed
	}
	return p.IsZero() || covers(proof.Mdt) || slices.ContainsFunc(proof.Reached, covers)
}

// forked reports whether the OST has last served an unreplicated start of this group's MDT that nobody has restored or forced.
// Such a start stems from the snapshot of one host, unless it is the one that founded the group.
func (m Meeting) forked() bool {
	founder := reaches(m.Proof, Position{Incarnation: m.Last.Incarnation})
	return m.Replicated && !m.Last.Replicated && m.Last.Restore == m.Proof.Restore && !founder
}

// misses reports whether a proof says that its MDT has never been at p. An MDT that still runs has moved p on since the challenge.
func misses(proof *wirepb.Proof, p Position) bool {
	return proof.Missed.GetIncarnation() == p.Incarnation && proof.Missed.GetCommitted() <= p.Committed
}

// missedRestore reports whether the OST was added after the MDT's backup, and has been off since the restore. The MDT
// could not wait for it, since it did not know of it.
func (m Meeting) missedRestore() bool {
	return FromWire(m.Proof.Ost).IsZero() && m.Proof.Restore > m.Last.Restore
}
