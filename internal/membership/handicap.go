package membership

// Handicap is the worst that speaks against a replica as the leader. The lead moves only to a lower one, so it never moves back and forth.
type Handicap int

// The handicaps, from the least to the worst.
const (
	NoHandicap Handicap = iota
	SlowDisk
	FullDisk
	// NeedsRebuild may serve, but only in place of a leader that cannot.
	NeedsRebuild
	// OpensTables ends by itself.
	OpensTables
	HungDisk
	// Absent is down, or is stopping.
	Absent
)

// Handicap decides, for elections, hand-overs and maintenance alike, how fit the replica is to lead. It leaves out its vote and its lag.
func (r Replica) Handicap() Handicap {
	switch {
	case r.Role == Down || r.Stopping:
		return Absent
	case r.Disk == DiskHung:
		return HungDisk
	case r.Opening:
		return OpensTables
	case r.Rebuild != "":
		return NeedsRebuild
	case r.Full:
		return FullDisk
	case r.Disk == DiskSlow:
		return SlowDisk
	}
	return NoHandicap
}

// CanLead reports whether a replica could serve the MDT now. On a full disk it serves all but creates.
func (h Handicap) CanLead() bool { return h <= FullDisk }

// CanStandIn reports whether a replica is better than a leader that cannot go on.
func (h Handicap) CanStandIn() bool { return h <= NeedsRebuild }

// CanCreate reports whether a replica could serve the MDT now, new files included.
func (h Handicap) CanCreate() bool { return h < FullDisk }
