package health

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
	"github.com/strakefs/strake/internal/snapshots"
)

// Snapshots is the part of a snapshots.Status that the rules need. It travels in every report, so it has no list.
type Snapshots struct {
	// Oldest is empty without snapshots. Bytes is the space that all of them hold.
	Oldest  string              `json:"oldest,omitempty"`
	Bytes   int64               `json:"bytes,omitempty"`
	Overdue []snapshots.Overdue `json:"overdue,omitempty"`
	// Tightest is snapshots.Status.Crowded, if there is one.
	Tightest *snapshots.Space `json:"tightest,omitempty"`
	// Unaware has the first few of the UnawareCount OSTs that are too old.
	Unaware      []string `json:"unaware,omitempty"`
	UnawareCount int      `json:"unawareCount,omitempty"`
	Damaged      bool     `json:"damaged,omitempty"`
}

// SnapshotsOf returns what the rules need of a status, or nil if no rule can apply.
func SnapshotsOf(st *snapshots.Status) *Snapshots {
	const named = 4
	if len(st.Snapshots)+len(st.Overdue)+len(st.Unaware) == 0 && !st.Damaged {
		return nil
	}
	s := &Snapshots{
		Bytes: st.Bytes, Overdue: st.Overdue, Tightest: cmp.Or(st.Crowded, st.Tightest), Damaged: st.Damaged,
		Unaware: st.Unaware[:min(len(st.Unaware), named)], UnawareCount: len(st.Unaware),
	}
	if len(st.Snapshots) > 0 {
		s.Oldest = st.Snapshots[0].Name
	}
	return s
}

// findings may be called on nil. A missed snapshot is an effect of the first finding that stops the schedule.
func (s *Snapshots) findings(now time.Time) (found []admin.Finding) {
	if s == nil {
		return nil
	}
	if s.Damaged {
		found = append(found, admin.Warning.Finding(admin.KindSnapshotsDamaged, "The list of snapshots", "is damaged",
			"Some snapshots may be missing, and no new one can be made. Stop the MDS, and run strake check --repair on its MDT."))
	}
	if s.UnawareCount > 0 {
		names := phrase.Printable(strings.Join(s.Unaware, ", "))
		if more := s.UnawareCount - len(s.Unaware); more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		found = append(found, admin.Warning.Finding(admin.KindSnapshotsUnsupported, "Snapshots", "are not kept by the old version of strake on "+names,
			"No new snapshot can be made. Upgrade strake on the servers of these OSTs, and restart them."))
	}
	stopsSchedule := len(found) > 0
	if s.crowdOut() {
		found = append(found, s.spaceFinding())
		stopsSchedule = stopsSchedule || s.Tightest.Below(snapshots.PauseFreePercent)
	}
	switch {
	case len(s.Overdue) == 0:
	case stopsSchedule:
		found[0].Effects = append(found[0].Effects, s.missedFinding(now))
	default:
		found = append(found, s.missedFinding(now))
	}
	return found
}

// crowdOut reports whether space is short, and snapshots hold enough to matter.
func (s *Snapshots) crowdOut() bool {
	return s.Oldest != "" && s.Tightest.Below(snapshots.WarnFreePercent) && s.retained() >= s.Tightest.Total/100*snapshots.NoticeablePercent
}

// retained is what snapshots hold on the tightest target. Until that is known, it may be all that they hold.
func (s *Snapshots) retained() int64 {
	if s.Tightest.Retained == nil {
		return s.Bytes
	}
	return min(*s.Tightest.Retained, s.Bytes)
}

func (s *Snapshots) spaceFinding() admin.Finding {
	title := fmt.Sprintf("hold %s, and only %d %% of %s is free",
		phrase.Bytes(s.Bytes), int(100*s.Tightest.FreeShare()), phrase.Printable(s.Tightest.Target))
	remedy := fmt.Sprintf("Removing a file frees no space while a snapshot has it, and the schedule pauses below %d %%. "+
		"Keep fewer snapshots, add a target, or destroy the oldest: lctl snapshot_destroy -n %s",
		snapshots.PauseFreePercent, phrase.Printable(s.Oldest))
	return admin.Warning.Finding(admin.KindSnapshotSpace, "Snapshots", title, remedy)
}

// missedFinding is one for all classes, with the time and the reason of the one that has waited longest.
func (s *Snapshots) missedFinding(now time.Time) admin.Finding {
	first := s.Overdue[0]
	var classes []string
	for _, o := range s.Overdue {
		classes = append(classes, o.Class)
		if o.Since.Before(first.Since) {
			first = o
		}
	}
	title := fmt.Sprintf("has been late for %s with its %s snapshot: %s",
		phrase.Age(max(now.Sub(first.Since).Milliseconds(), 0)), strings.Join(classes, " and its "), first.Why)
	return admin.Warning.Finding(admin.KindSnapshotMissed, "The snapshot schedule", phrase.Printable(title),
		"Remove that cause, and the snapshot is made by itself. To see the snapshots that there are: lctl snapshot_list")
}
