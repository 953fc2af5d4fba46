package health

import (
	"fmt"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/rules/space"
)

// The shares of a target's space or inodes in use from which they are a finding.
const (
	warningPercent  = 85
	criticalPercent = 95
)

// SeverityOf rates a target's state. One that these rules do not know is a warning.
func SeverityOf(state string) admin.Severity {
	switch state {
	case StateActive:
		return admin.OK
	case StateInactive:
		return admin.Hint
	case StateStarting, StateRecovering:
		return admin.Transient
	case StateUnreachable, StateStopped, StateFailed, StateStalled, StateHung:
		return admin.Critical
	}
	return admin.Warning
}

// checkTarget returns the findings about a target's state, space, database and directory. An outage has the last known ones.
func (c *Cluster) checkTarget(t *Target) (found []admin.Finding) {
	if t.inOutage() {
		return nil
	}
	if t.Severity != admin.OK && t.Severity != admin.Hint {
		title := "is " + t.State
		if t.Reason != "" {
			title += ": " + t.Reason
		}
		found = append(found, t.stateSeverity().Finding(t.stateKind(), t.Name, title, c.remedy(t, t.State)))
	}
	return append(found, c.checkStorage(t)...)
}

// checkStorage returns the findings about a target's space, database and directory.
func (c *Cluster) checkStorage(t *Target) (found []admin.Finding) {
	if t.Space != nil && t.State != StateFull {
		used := t.usedPercent()
		if severity := severityOfUse(used); severity != admin.OK {
			found = append(found, severity.Finding(admin.KindTargetSpace, t.Name, fmt.Sprintf("is %.0f %% full", used), c.remedy(t, StateFull)))
		} else if t.namesOnly {
			found = append(found, admin.Warning.Finding(admin.KindTargetSpace, t.Name,
				"keeps its remaining space for names: new files store all their bytes on OSTs", namesOnlyRemedy))
		}
	}
	found = append(found, checkIntegrity(t)...)
	found = append(found, checkDirectory(t)...)
	fullMDT := t.Kind == "MDT" && t.State == StateFull // It has no inodes left either.
	if t.Inodes != nil && !fullMDT {
		used := 100 - float64(t.Inodes.Free)/float64(t.Inodes.Total)*100
		if severity := severityOfUse(used); severity != admin.OK {
			found = append(found, severity.Finding(admin.KindTargetInodes, t.Name, fmt.Sprintf("has used %.0f %% of its inodes", used),
				"When they are gone no file can be created on it, whatever space is left. "+
					deleteFiles(c.KeepsTrash)+" or add a target."))
		}
	}
	return found
}

// stateKind keeps a target that fills up one alert, before and after its state says so.
func (t *Target) stateKind() admin.FindingKind {
	if t.State == StateFull {
		return admin.KindTargetSpace
	}
	return admin.KindTargetState
}

// stateSeverity rates the finding about a target's state. For a full target that finding replaces those about space and inodes, so it
// must be no milder than these.
func (t *Target) stateSeverity() admin.Severity {
	if t.State != StateFull {
		return t.Severity
	}
	noSpace := t.Space != nil && t.usedPercent() >= criticalPercent
	if noSpace || t.Kind == "MDT" {
		return admin.Critical
	}
	return t.Severity
}

// usedPercent is how full a target with a Space is, as df counts it.
func (t *Target) usedPercent() float64 {
	s := t.Space
	return space.Account{Total: s.TotalBytes, Free: s.FreeBytes, Avail: s.AvailBytes, Purgeable: t.purgeableBytes}.UsedPercent()
}

func severityOfUse(percent float64) admin.Severity {
	switch {
	case percent >= criticalPercent:
		return admin.Critical
	case percent >= warningPercent:
		return admin.Warning
	}
	return admin.OK
}

// deleteFiles begins the advice to free space.
func deleteFiles(keepsTrash bool) string {
	if keepsTrash {
		return "Delete files and purge them from the trash (lfs trash empty DIR)"
	}
	return "Delete files"
}

const namesOnlyRemedy = "Small files are slower so, and -o writeback defers nothing. Enlarge its disk, or move bytes off it: " +
	"lfs find DIR -type f -L mdt -print0 | lfs migrate -0 -c 1. To accept this state, set lod.*.dom_stripesize=0."

const unreachableRemedy = "Check that its process runs and that its address can be reached. " +
	"Calls that need it wait and go on by themselves."

// remedy says what to do about a target in a state.
func (c *Cluster) remedy(t *Target, state string) string {
	switch state {
	case StateStarting:
		return "It opens its data folder. Nothing to do unless this lasts more than a minute; then read the log of its process."
	case StateRecovering:
		return "It takes back what clients had not seen committed. New work on it waits; the window ends by itself."
	case StateReadOnly:
		return "It serves reads only. Look for the first error of its disk in the log of its process."
	case StateFull:
		if t.Kind == "MDT" {
			return "Without room on the MDT no file can be created. " + deleteFiles(c.KeepsTrash) +
				", remove other data from its disk, or enlarge that disk; more OSTs do not help."
		}
		return "New files avoid it; writes to files on it fail. " + deleteFiles(c.KeepsTrash) + " or add a target."
	case StateStalled:
		return "Its disk has no room for the next commit. Remove something else from that disk, or enlarge it. " +
			"Nothing is lost, and it goes on by itself."
	case StateUnreachable:
		return unreachableRemedy
	case StateUnconfirmed:
		return "It serves no client until the MDT has confirmed that its data directory is current. " +
			"Check that the MDS can reach its address, and read the MDS's log."
	case StateOutdated:
		return "Its data directory is older than the file system. " +
			"It serves again by itself when the MDT has found the files that have changed since. " +
			"That waits while inodes are damaged: the MDS's log then says so, and strake check --repair mends them. " +
			"If the current directory still exists, start the OST on that one instead."
	case StateStopped:
		return "Start it again with lctl target_start DIR on its host; on a new disk add --replace."
	case StateSlow, StateHung:
		return "Check the disk and the kernel's log on its host. It serves again by itself when the disk does. " +
			"To swap the disk, begin with lctl target_stop."
	case StateFailed:
		return "Run lctl target_stop for it, repair or mount its disk, and run lctl target_start DIR on its host; " +
			"on a new disk add --replace."
	}
	return "Read the log of its process."
}
