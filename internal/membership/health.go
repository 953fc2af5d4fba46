package membership

import (
	"fmt"
	"strings"
	"time"
)

// Severity says how much a finding matters.
type Severity int

// The severities. What is Transient passes by itself, and what is Critical keeps calls waiting.
const (
	Transient Severity = iota
	Warning
	Critical
)

// Finding is one thing that is wrong with a group. Subject and Title make a sentence.
type Finding struct {
	Severity               Severity
	Subject, Title, Remedy string
}

const (
	// LagLimit is the Lag from which a replica counts as behind. The alert StrakeReplicaLagging has the same number.
	LagLimit = 5000
	// electionTime is how long a majority may take to find a leader before that is a fault.
	electionTime = 15 * time.Second
	groupSubject = "The MDT's group"

	sickDiskRemedy = "Examine that disk and the kernel's log. A replica with a sound disk leads, if there is one. " +
		"This one catches up by itself when its disk recovers."
)

// Alone reports whether the MDS has no replicas and is not waiting to become one.
func (s *Status) Alone() bool {
	return len(s.Replicas) == 1 && s.Replicas[0].Node == s.Self && s.Replicas[0].Voter && !s.Removed && s.Absence.Kind == ""
}

// Leader returns the member that leads, or nil.
func (s *Status) Leader() *Replica {
	for i := range s.Replicas {
		if s.Replicas[i].Role == Leader {
			return &s.Replicas[i]
		}
	}
	return nil
}

// Leads reports whether the node that reports is the leader.
func (s *Status) Leads() bool {
	l := s.Leader()
	return l != nil && l.Node == s.Self && s.Absence.Kind == ""
}

// Unready says why the node that reports cannot keep up with its group, and is empty if it can.
func (s *Status) Unready() string {
	for _, r := range s.Replicas {
		if r.Node == s.Self && r.Disk == DiskHung && s.Absence.Kind == "" {
			return "its disk takes no writes"
		}
	}
	return s.Absence.Reason
}

// Voters counts the members that have a vote, and those of them that are not down.
func (s *Status) Voters() (all, up int) {
	for _, r := range s.Replicas {
		if r.Voter {
			all++
			if r.Role != Down {
				up++
			}
		}
	}
	return all, up
}

// HasMajority reports whether enough voters are up to elect a leader and to commit.
func (s *Status) HasMajority() bool {
	all, up := s.Voters()
	return up > all/2
}

// Findings says what is wrong, the group as a whole first. An MDS alone has none.
func (s *Status) Findings(now time.Time) (found []Finding) {
	switch {
	case s.Alone():
		return nil
	case s.Removed:
		return []Finding{{Warning, "Replica " + s.Self, "was removed from its group",
			"Restart this process without the role mds and without the MDT's directory."}}
	case len(s.Replicas) == 0:
		return []Finding{{Warning, "Replica " + s.Self, "has not heard from its group yet",
			"If this lasts, check that the other replicas run and can reach its port."}}
	case s.Outdated:
		own := s.Absence.finding(s.Self)
		own.Severity = Critical
		own.Remedy = "It reaches no member, so it does not know how the group is: ask another replica. " + own.Remedy
		return []Finding{own}
	case !s.HasMajority():
		found = []Finding{s.noMajority()}
		for _, r := range s.Replicas {
			if r.Absence.Kind != "" {
				found = append(found, r.Absence.finding(r.Node))
			}
		}
		return found
	case s.Leader() == nil && !s.LastLeader.IsZero() && now.Sub(s.LastLeader) > electionTime:
		found = append(found, Finding{Critical, groupSubject, "has had no leader for " + now.Sub(s.LastLeader).Round(time.Second).String(),
			"Calls wait. Check that the replicas reach each other in both directions, and read their logs."})
	case !s.Serving:
		found = append(found, Finding{Transient, groupSubject, "is changing its leader", "Calls wait for a few seconds, and then continue."})
	}
	if all, _ := s.Voters(); all == 2 {
		found = append(found, Finding{Warning, groupSubject, "has two voters, and a group of two survives nothing",
			"Calls wait whenever either is down. Add a third replica: see strake token create --help."})
	}
	for i := range s.Replicas {
		if f, ok := s.Replicas[i].Finding(); ok {
			if s.Replicas[i].Disk == DiskHung && !s.canCommit() {
				f.Severity = Critical
			}
			found = append(found, f)
		}
	}
	return found
}

// canCommit reports whether a majority is up with disks that take writes.
func (s *Status) canCommit() bool {
	all, writing := s.Voters()
	for _, r := range s.Replicas {
		if r.Voter && r.Role != Down && r.Disk == DiskHung {
			writing--
		}
	}
	return writing > all/2
}

func (a Absence) finding(node string) Finding {
	f := Finding{Severity: Warning, Subject: "Replica " + node}
	switch a.Kind {
	case Duplicate:
		f.Title = fmt.Sprintf("exists twice: the copy in %s at %s is refused", a.Dir, a.Address)
		f.Remedy = "Stop that process and erase the copy. To move a replica, stop it before you copy its directory."
	case Contradicted:
		f.Severity = Critical
		f.Title = "is offline: " + a.Reason
		f.Remedy = "Keep " + a.Dir + ", which may have the only copy of synced changes. Run lctl replica_force on its host: " +
			"that gives up what the others have changed without it."
	case Starting:
		f.Title = "is starting: " + a.Reason
		f.Remedy = "If this lasts, examine the disk under " + a.Dir + " and the kernel's log."
	case Joining:
		f.Title = "waits to join its group: " + a.Reason
		f.Remedy = "It joins by itself, which takes a majority of the other replicas."
	default:
		f.Title = "is offline: " + a.Reason
		f.Remedy = fmt.Sprintf("Remove the cause, and run lctl target_start %s on its host. Add --replace for a new, empty disk.", a.Dir)
	}
	return f
}

func (s *Status) noMajority() Finding {
	var missing []string
	for _, r := range s.Replicas {
		if r.Voter && r.Role == Down {
			missing = append(missing, fmt.Sprintf("%s (%s)", r.Node, r.Address))
		}
	}
	all, up := s.Voters()
	return Finding{Critical, groupSubject,
		fmt.Sprintf("has no majority: %d of %d voters up, %d needed; missing: %s", up, all, all/2+1, strings.Join(missing, ", ")),
		"Calls wait until a majority is back. Start the missing replicas, or repair the network to them. " +
			"Only if they are lost for good, run lctl replica_force on a survivor, which can lose the newest changes."}
}

// Finding returns the worst that is wrong with a member, and false if all is well.
func (r *Replica) Finding() (Finding, bool) {
	f := Finding{Severity: Warning, Subject: "Replica " + r.Node}
	switch {
	case r.Absence.Kind != "":
		return r.Absence.finding(r.Node), true
	case r.Role == Down:
		f.Title = "is down"
		f.Remedy = fmt.Sprintf("Start it, or repair the network to %s. If its disk is lost, join it again with an empty directory, --replica and a new token. "+
			"If it is gone for good: lctl replica_remove %s", r.Address, r.Node)
	case r.Full:
		f.Title, f.Remedy = "has a full disk", "Make room on that disk, or enlarge it. No file can be created unless a majority has room."
	case r.Disk == DiskHung:
		f.Title, f.Remedy = "has a disk that hangs, under "+r.Dir, sickDiskRemedy
	case r.Disk == DiskSlow:
		f.Title = fmt.Sprintf("has a very slow disk under %s: its last flush took %d ms", r.Dir, r.FlushMs)
		f.Remedy = sickDiskRemedy
	case r.SkewSeconds != 0:
		direction := "ahead of"
		if r.SkewSeconds < 0 {
			direction = "behind"
		}
		f.Title = fmt.Sprintf("has a clock that is %v %s the group's", (time.Duration(r.SkewSeconds) * time.Second).Abs(), direction)
		f.Remedy = "Let chrony or systemd-timesyncd keep the clocks of all replicas. Meanwhile the MDT goes by the group's time."
	case r.Rejoined != "":
		f.Title = "has joined its group anew" + r.progress() + ": " + r.Rejoined
		f.Remedy = "It copies the tables of another replica by itself. Find out what has happened to " + r.Dir + "."
	case r.Rebuild != "" && r.Voter:
		f.Title = "is being rebuilt" + r.progress() + ": " + r.Rebuild
		f.Remedy = "It copies the tables of another replica by itself, and cannot lead until then. If it was damaged, examine its disk."
	case !r.Voter:
		f.Severity, f.Title, f.Remedy = Transient, "is joining"+r.progress(), "It becomes a voter by itself when it has caught up."
	case r.Lag >= LagLimit:
		f.Title = fmt.Sprintf("lags by %d log entries", r.Lag)
		f.Remedy = "That is normal just after its start. Otherwise its disk or network is too slow, and a failover to it takes longer."
	}
	return f, f.Title != ""
}

func (r *Replica) progress() string {
	if r.CopyBytes <= 0 {
		return ""
	}
	return fmt.Sprintf(" (%d %% copied)", 100*min(r.CopiedBytes, r.CopyBytes)/r.CopyBytes)
}
