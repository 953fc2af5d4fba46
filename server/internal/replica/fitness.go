package replica

import (
	"time"

	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/server/internal/watchdog"
)

// quickFlush is the longest flush of a disk that is worth a change of leader.
const quickFlush = 500 * time.Millisecond

// handicap is that of a member that is heard.
func (r report) handicap() membership.Handicap {
	return membership.Replica{Stopping: r.Stopping, Disk: r.Disk, Opening: r.Unusable, Rebuild: r.Rebuild, Full: r.Full}.Handicap()
}

// handicapLocked is that of a member as this one's successor.
func (n *node) handicapLocked(m member) membership.Handicap {
	if m.ID == n.id || !n.hearsLocked(m) {
		return membership.Absent
	}
	return n.reportLocked(m.ID).handicap()
}

// yieldsTo reports whether a leader's disk is sick, and another's is not. Disks that stall together are classified
// at slightly different times, so the flushes must differ too.
func (r report) yieldsTo(other report) bool {
	sick := r.Disk == membership.DiskHung || (r.Disk == membership.DiskSlow && r.Flush >= quickFlush)
	return sick && other.Disk == "" && other.Flush < quickFlush && other.diskHandicap() < r.diskHandicap()
}

// diskHandicap leaves out the state of the tables, which changes with each hand-over.
func (r report) diskHandicap() membership.Handicap {
	return report{Disk: r.Disk, Full: r.Full}.handicap()
}

// diskLocked is the watchdog's result, and what the log's own writes add to it.
func (n *node) diskLocked() (state membership.DiskState, flush time.Duration) {
	var disk watchdog.Status
	if w := n.watchdog.Load(); w != nil {
		disk = w.Status()
	}
	switch {
	case disk.State >= watchdog.Hung || n.disk.stalled() || n.own.stalled:
		state = membership.DiskHung
	case disk.State == watchdog.Slow:
		state = membership.DiskSlow
	}
	return state, max(disk.Flush, time.Duration(n.disk.ticks)*n.o.tick)
}

// yieldLocked passes on the lead of a member with a sick disk. That needs neither the disk nor the Group's goroutine,
// which may be waiting for it. The serving term ends as if the leader had crashed.
func (n *node) yieldLocked() {
	own, to := n.reportLocked(n.id), n.successorLocked()
	canVote := func(m member) bool { return n.hearsLocked(m) && n.reportLocked(m.ID).Flush < electionTicks*n.o.tick }
	if to.ID == 0 || !own.yieldsTo(n.reportLocked(to.ID)) || !n.state.majority(canVote) {
		return
	}
	if n.raft.BasicStatus().LeadTransferee == 0 {
		n.o.Log.Warn("handing over: this replica's disk is "+string(own.Disk), "to", to.Name, "dir", n.o.Device.Dir)
		n.broadcastLocked() // The successor records the cause.
		n.raft.TransferLeader(to.ID)
	}
}
