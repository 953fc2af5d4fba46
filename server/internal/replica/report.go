package replica

import (
	"slices"

	"github.com/strakefs/strake/internal/membership"
)

// report is what a replica says of itself. Nothing that safety rests on depends on one.
type report struct {
	// Committed is the index of its state, Applied that of its tables, Logged that of its last entry.
	Committed uint64 `json:"committed"`
	Applied   uint64 `json:"applied"`
	Logged    uint64 `json:"logged"`
	// Unusable says that its tables are not open, or cannot follow the log. Rebuild is why they should be replaced, if they should.
	Unusable    bool   `json:"unusable,omitempty"`
	Rebuild     string `json:"rebuild,omitempty"`
	CopiedBytes int64  `json:"copied_bytes,omitempty"`
	CopyBytes   int64  `json:"copy_bytes,omitempty"`
	Full        bool   `json:"full,omitempty"`
	Stopping    bool   `json:"stopping,omitempty"`
	// Format is the highest that its program can apply.
	Format uint64 `json:"format,omitempty"`
	// Of a leader:
	Serving  bool                 `json:"serving,omitempty"`
	Replicas []membership.Replica `json:"replicas,omitempty"`
}

// reportLocked is the last report of a member, or this member's as it is now.
func (n *node) reportLocked(id memberID) report {
	if p := n.peers[id]; p != nil {
		return p.report
	}
	if id != n.id {
		return report{}
	}
	r := n.own
	r.Format = n.o.format
	r.Committed, r.Applied, r.Logged = n.state.Index, min(n.tables.applied.Load(), n.state.Index), n.last
	r.Serving = n.leading != nil && n.leading.serving && n.leading.leased()
	return r
}

// hearsLocked reports whether messages pass both ways between a member and this one.
func (n *node) hearsLocked(m member) bool {
	p := n.peers[m.ID]
	return m.ID == n.id || p != nil && p.from != nil && p.control.up.Load() && n.o.now()-p.heard < electionTicks*n.o.tick
}

func (n *node) broadcastLocked() {
	r := n.reportLocked(n.id)
	if n.leading != nil {
		r.Replicas = n.replicasLocked()
	}
	out := outgoing{report: encode(r)}
	for _, p := range n.peers {
		p.control.send(out)
	}
}

func (n *node) replicasLocked() (all []membership.Replica) {
	for _, m := range n.state.Members {
		out := membership.Replica{Node: m.Name, Address: m.Addresses[0], Role: membership.Down, Voter: m.Voter, Lag: n.lagLocked(m.ID)}
		if r := n.reportLocked(m.ID); n.hearsLocked(m) {
			out.Rebuild, out.CopiedBytes, out.CopyBytes, out.Full = r.Rebuild, r.CopiedBytes, r.CopyBytes, r.Full
			switch {
			case m.ID == n.lead:
				out.Role = membership.Leader
			case m.Voter:
				out.Role = membership.Follower
			default:
				out.Role = membership.Learner
			}
		}
		all = append(all, out)
	}
	return all
}

// status is the leader's view of the group, and without a leader this member's own.
func (n *node) status() membership.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := membership.Status{Replicas: n.replicasLocked(), Elections: n.state.Elections, ElectionCount: n.state.ElectionCount}
	if n.lead == 0 || !n.hearsLocked(member{ID: n.lead}) {
		s.LastLeader = n.vacancy.since
		return s
	}
	r := n.reportLocked(n.lead)
	if s.Serving = r.Serving; r.Replicas != nil {
		s.Replicas = slices.Clone(r.Replicas)
	}
	return s
}

// Status describes the group from memory.
func (g *Group) Status() (s membership.Status) {
	id := g.identity()
	switch n := g.node.Load(); {
	case n != nil:
		s = n.status()
	case id.ID == 0:
		own := membership.Replica{Node: id.Name, Role: membership.Leader, Voter: true}
		if len(g.o.Addresses) > 0 {
			own.Address = g.o.Addresses[0]
		}
		s.Replicas, s.Serving = []membership.Replica{own}, true
	case id.Removed:
		s.Replicas, s.Removed = []membership.Replica{}, true
	default:
		for _, m := range id.Members {
			r := membership.Replica{Node: m.Name, Address: m.Addresses[0], Role: membership.Down, Voter: m.Voter}
			if m.ID == id.ID {
				r.Rebuild = "its log is damaged, and it waits for a majority of the others to take it in again"
			}
			s.Replicas = append(s.Replicas, r)
		}
	}
	s.Self = id.Name
	return s
}
