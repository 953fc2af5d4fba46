package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/server/internal/raftlog"
)

// raft is safe only if no member forgets a vote or an entry, and none exists twice. A directory that was rolled back or
// copied cannot know that by itself, so the members are each other's witnesses: each remembers how far the others'
// logs have come, and tells them whenever a stream begins.

var (
	// errOutdated makes a replica join as a new member.
	errOutdated = errors.New("its directory was put back to an earlier state")
	// errDuplicate takes a replica offline.
	errDuplicate = errors.New("another process runs this replica, from a copy of the same directory")
)

// overlapTicks is how long a member must go on reporting after another process has claimed its number. Reports that
// were under way at a restart do not last that long.
const overlapTicks = 3 * renewTicks

// progress is how far a member's log had come in one of its incarnations.
type progress struct {
	Incarnation uint64           `json:"incarnation"`
	Position    raftlog.Position `json:"position"`
}

// outdates reports whether what a witness has seen is missing from a log that an incarnation opened at start, and that
// is at now. The incarnation is the same if a virtual machine was rolled back with its memory.
func (seen progress) outdates(start progress, now raftlog.Position) bool {
	if seen.Incarnation == start.Incarnation {
		return seen.Position > now
	}
	return seen.Position > start.Position
}

// checkCurrent ends the node if a witness has seen more of it than it has.
func (n *node) checkCurrent(seen progress) error {
	if !seen.outdates(n.start, n.log.Position()) {
		return nil
	}
	n.end(errOutdated)
	return errNotLeader
}

func loadWitnessed(log *raftlog.Log) map[memberID]progress {
	seen := map[memberID]progress{}
	_ = json.Unmarshal(log.Note(), &seen) // A new log has no note.
	return seen
}

// saveWitnessed is for the goroutine that writes the log. On a full disk it does nothing.
func (n *node) saveWitnessed() error {
	n.mu.Lock()
	note := encode(n.witnessed)
	n.mu.Unlock()
	if err := n.log.SaveNote(note); !errors.Is(err, raftlog.ErrNoRoom) {
		return err
	}
	return nil
}

// checkUnique refuses a sender under whose number another incarnation goes on reporting.
func (n *node) checkUnique(q *request) error {
	asked, rival := n.o.Uptime(), false
	err := n.await(context.Background(), func() bool {
		p := n.peers[q.From]
		rival = p != nil && p.incarnation != q.Incarnation && n.reportsLocked(p)
		return !rival || p.lastContact > asked+overlapTicks*n.o.tick
	})
	if err == nil && rival {
		return errDuplicate
	}
	return err
}

// vetLocked ends the silence in which a node starts, once each other member has had its say or cannot be reached.
// Otherwise an outdated node could win an election with one that was away, before the witness has replied.
func (n *node) vetLocked() {
	if n.vetted {
		return
	}
	waited := n.o.Uptime() - n.started
	for _, p := range n.peers {
		if !p.tried && waited < silentTicks*n.o.tick {
			return
		}
	}
	if len(n.peers) == 0 && waited < electionTicks*n.o.tick { // Members that have joined since a snapshot dial in.
		return
	}
	n.vetted = true
	n.broadcastLocked()
}

// checkMessageLocked returns why a leader's message shows that this member cannot go on with its log.
func (n *node) checkMessageLocked(m *pb.Message) error {
	if m.GetTerm() < n.term {
		return nil
	}
	if _, flushed := n.log.Bounds(); m.GetType() == pb.MsgHeartbeat && m.GetCommit() > flushed {
		return fmt.Errorf("%w: its log ends at entry %d, and it has confirmed entry %d", errOutdated, flushed, m.GetCommit())
	}
	if m.GetType() != pb.MsgApp {
		return nil
	}
	conflicts := func(index, term uint64) bool {
		if index > n.state.Index {
			return false
		}
		own, err := n.log.Term(index)
		return err == nil && own != term
	}
	for _, e := range m.Entries {
		if conflicts(e.GetIndex(), e.GetTerm()) {
			return errDiverged
		}
	}
	if conflicts(m.GetIndex(), m.GetLogTerm()) {
		return errDiverged
	}
	return nil
}
