package replica

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// vacancy is the time since a member last had a leader.
type vacancy struct {
	since time.Time // zero after a start
	term  uint64
	ticks int
	// certain says that the leader's connection has closed, or that this member has just started. There is no timeout to wait for then.
	certain bool
}

// due reports whether the member campaigns at this tick, ahead of raft's timeout. rank is its place among the voters that it hears: they take
// turns, so that votes do not split. Pre-votes keep a mistake from harming a leader that lives. Once an election has begun, raft is left alone.
func (v vacancy) due(term uint64, rank int) bool {
	first := 1 + 2*rank
	return v.certain && term == v.term && v.ticks >= first && (v.ticks-first)%5 == 0
}

// followLocked notes whom raft takes for the leader.
func (n *node) followLocked(lead memberID) {
	if n.leading != nil {
		n.leading.end()
		n.leading = nil
	}
	if n.lead != 0 && lead != n.lead {
		p := n.peers[n.lead]
		n.vacancy = vacancy{since: time.Now(), term: n.term, certain: p != nil && p.hungUp}
	}
	n.lead = lead
	if lead == n.id {
		l := &leadership{o: n.o, term: n.term, elected: n.o.Uptime()}
		l.ctx, l.end = context.WithCancel(n.ctx)
		n.leading = l
		n.raft.ReadIndex(l.request())
	}
	n.tellLocked()
}

// causeLocked says why this member's serving term follows the last one.
func (n *node) causeLocked() string {
	last := n.state.member(n.state.Serving)
	switch {
	case n.state.Released != "":
		return n.state.Released
	case n.vacancy.since.IsZero():
		return "the replicas were restarted"
	case last.ID == n.id:
		return last.Name + " had lost its majority"
	case n.hearsLocked(last) && n.reportLocked(last.ID).Disk != "":
		return fmt.Sprintf("the disk of %s was %s", last.Name, n.reportLocked(last.ID).Disk)
	case n.vacancy.certain:
		return fmt.Sprintf("the connection to %s closed", last.Name)
	}
	return last.Name + " fell silent"
}

func (n *node) tickLoop() {
	ticker := time.NewTicker(n.o.tick)
	defer ticker.Stop()
	for count := 0; ; count++ {
		own := n.tables.health()
		n.step(func() {
			n.own = own
			n.tellLocked()
			if n.disk.busy {
				n.disk.ticks++
			}
			n.clock.set(n.agreedTimeLocked())
			n.storage.forget(n.o.Uptime() - silentTicks*n.o.tick)
			n.vetLocked()
			if n.vetted {
				n.tickLocked(count%renewTicks == 0)
			}
		})
		select {
		case <-ticker.C:
		case <-n.ctx.Done():
			return
		}
	}
}

func (n *node) tickLocked(renew bool) {
	if renew {
		n.broadcastLocked()
	}
	switch {
	case n.leading != nil:
		if renew {
			n.raft.ReadIndex(n.leading.request())
		}
		n.full.Store(!n.state.majority(func(m member) bool { return n.hearsLocked(m) && !n.reportLocked(m.ID).Full }) && n.state.majority(n.hearsLocked))
		n.raiseFormatLocked()
		n.tendMembersLocked()
		if to := n.substituteLocked(); to.ID != 0 && n.own.Rebuild != "" && n.own.Unusable {
			n.raft.TransferLeader(to.ID) // Its log has won the election, and its tables cannot serve.
		}
		n.yieldLocked()
	case n.disk.ticks > renewTicks:
		return // A vote takes a flush. If that time counted, slow disks would never finish an election.
	case n.lead == 0 && n.reportLocked(n.id).Disk == "":
		rank := 0
		for _, m := range n.state.Members {
			if m.Voter && m.ID < n.id && n.hearsLocked(m) {
				rank++
			}
		}
		n.vacancy.ticks++
		if n.vacancy.due(n.term, rank) {
			_ = n.raft.Campaign() // A learner's is ignored.
		}
	}
	n.raft.Tick()
}

// lagLocked is how many committed entries a member's tables lack, as far as this member knows.
func (n *node) lagLocked(id memberID) uint64 {
	r := n.reportLocked(id)
	logged := r.Committed
	if n.leading != nil {
		n.raft.WithProgress(func(of uint64, _ raft.ProgressType, p tracker.Progress) {
			if of == id {
				logged = max(logged, p.Match)
			}
		})
	}
	return n.state.Index - min(logged, n.state.Index) + r.Committed - min(r.Applied, r.Committed)
}

// soundLocked reports whether another member is there with tables that could serve.
func (n *node) soundLocked(m member) bool { return n.handicapLocked(m).CanLead() }

// successorLocked is the voter that could take over soonest, or one with the number 0.
func (n *node) successorLocked() (best member) {
	better := func(a, b memberID) bool {
		return cmp.Or(
			cmp.Compare(n.reportLocked(a).handicap(), n.reportLocked(b).handicap()),
			cmp.Compare(n.skewLocked(a).Abs(), n.skewLocked(b).Abs()),
			cmp.Compare(n.lagLocked(a), n.lagLocked(b))) < 0
	}
	for _, m := range n.state.Members {
		if m.Voter && n.soundLocked(m) && (best.ID == 0 || better(m.ID, best.ID)) {
			best = m
		}
	}
	return best
}

// substituteLocked is the successor, or else a voter whose tables work although they need a rebuild. It is for a leader that cannot go on.
func (n *node) substituteLocked() member {
	if m := n.successorLocked(); m.ID != 0 {
		return m
	}
	return n.state.find(func(m member) bool { return m.Voter && n.handicapLocked(m).CanStandIn() })
}

// successorHasRoom reports whether there is a successor whose disk is not full.
func (n *node) successorHasRoom() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.handicapLocked(n.successorLocked()).CanCreate()
}

func (n *node) successor() member {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.successorLocked()
}

// transfer makes another voter the leader, and waits until some other serving term has begun, since that may need this member's vote and log.
func (n *node) transfer(to member) {
	ctx, cancel := context.WithTimeout(n.ctx, 2*electionTicks*n.o.tick)
	defer cancel()
	elections := n.view().ElectionCount
	n.step(func() {
		if n.leading != nil {
			n.raft.TransferLeader(to.ID)
		}
	})
	_ = n.await(ctx, func() bool { return n.state.ElectionCount > elections || !n.hearsLocked(to) }) // The caller looks who leads.
}
