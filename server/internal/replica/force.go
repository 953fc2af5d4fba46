package replica

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

// forceStarts is how far a force raises the start count: the lost replicas may have begun tenures that this one never heard of. It is
// less than a restore adds, so that a forgotten replica that is forced does not displace a restored MDT.
const forceStarts = 256

// Force makes this replica a group of one, and waits until it serves. What only the others had is lost. They are turned away if they return.
func (g *Group) Force(ctx context.Context) error {
	for {
		err := g.checkForce()
		if err == nil {
			err = g.order(ctx, g.forces, "")
		}
		if n := g.node.Load(); err == nil && n != nil {
			return n.await(ctx, func() bool { return g.tenure.Load() != nil })
		}
		if err != errNotLeader {
			return err
		}
	}
}

// checkForce refuses a force that is not needed, or that would lose more than one on another replica.
func (g *Group) checkForce() error {
	n := g.node.Load()
	switch id := g.identity(); {
	case id.ID == 0:
		return status.Errorf(status.Invalid, "%s has no replicas, and leads already", id.Name)
	case id.Removed:
		return status.Errorf(status.Invalid, "%v", ErrRemoved)
	case n == nil:
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	usable := func(m member) bool {
		return n.hearsLocked(m) && (m.ID != n.id && !n.reportLocked(m.ID).Unusable || n.reportLocked(m.ID).Rebuild == "")
	}
	if n.hearsLocked(member{ID: n.lead}) && n.reportLocked(n.lead).Serving && n.lead != n.id || n.state.majority(n.hearsLocked) &&
		(n.state.find(usable).ID != 0 || !n.own.Unusable) {
		return status.Errorf(status.Busy, "the group has a majority, and needs no force: take lost replicas out with lctl replica_remove")
	}
	if m := n.state.find(func(m member) bool { return usable(m) && n.reportLocked(m.ID).Logged > n.last }); m.ID != 0 {
		return status.Errorf(status.Busy, "the replica %s has more of the log than this one: run lctl replica_force there", m.Name)
	}
	return nil
}

// force carries out an order. Its own error ends the replica.
func (g *Group) force(o order) (err error) {
	id, n := g.identity(), g.node.Load()
	refusal := cmp.Or(g.checkForce(), g.tables.open(id))
	whole := n != nil && g.tables.catchUp(context.Background(), n, n.view().state) // A rebuild may have left the tables behind the log.
	dev := g.tables.device()
	if refusal == nil && dev == nil {
		refusal = status.Errorf(status.Invalid, "%s has no tables (%s): force another replica, or restore a backup", id.Name, g.tables.health().Rebuild)
	}
	if refusal != nil {
		o.done <- refusal
		return nil
	}
	defer func() { o.done <- err }()
	g.o.Log.Warn("this replica is forced to lead alone: what only the others had is lost")
	s, since := state{Index: 1, Term: 1, Forced: id.Forced}, time.Now()
	if n != nil {
		since = cmp.Or(n.status().LastLeader, since)
		n.close()
		if s, err = finalState(n.log); err != nil {
			return err
		}
	}
	s = s.forced(member{ID: id.ID, Name: id.Name, Addresses: g.o.Addresses, Voter: true}, dev.Last(), since)
	s.Format = g.o.format
	g.tables.update(func() { g.tables.own.Rebuild = "" })
	if whole { // One checkpoint commits the rest of the log and changes the members.
		if err := n.log.Rotate(s.snapshot()); err != nil {
			return err
		}
		return g.startNode(n.log)
	}
	if err := errors.Join(g.closeNode(), dev.WaitStored(g.ctx, dev.Last())); err != nil {
		return err
	}
	s.Transno, id.LogLost = dev.Last(), false
	id.Forked, g.tables.forked = false, false
	g.tables.applied.Store(0)
	return g.begin(admission{id, s})
}

// forced is the state of a survivor whose tables have a transno.
func (s state) forced(survivor member, transno store.Transno, since time.Time) state {
	s.Forced++
	s.Members, s.Changed, s.NextID = []member{survivor}, s.Index, s.Forced<<32|s.NextID&(1<<32-1)
	s.Starts = max(s.Starts, uint64(transno)>>store.CountBits) + forceStarts
	s.LostSince, s.Released = cmp.Or(s.LostSince, since.UTC()), "an administrator forced it"
	return s
}
