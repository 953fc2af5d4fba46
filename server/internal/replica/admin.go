package replica

import (
	"context"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/membership"
)

// Transfer makes the member of a name the leader, and returns when it serves.
func (g *Group) Transfer(ctx context.Context, name string) error {
	return g.AskLeader(ctx, verbTransfer, name, nil)
}

// Remove takes the member of a name out of the group. A leader hands over first.
func (g *Group) Remove(ctx context.Context, name string) error {
	return g.AskLeader(ctx, verbRemove, name, nil)
}

// named returns the serving term that serves, or nil for an MDS alone, and the member of a name.
func (g *Group) named(name string) (t *ServingTerm, m member, err error) {
	switch t = g.servingTerm.Load(); {
	case t != nil:
		t.n.mu.Lock()
		defer t.n.mu.Unlock()
		m, err = t.n.namedLocked(name)
	case g.Replicated():
		err = errNotLeader
	case name != g.Name():
		err = errNoMember(name, g.Name())
	}
	return t, m, err
}

func (g *Group) serveTransfer(ctx context.Context, name string) (any, error) {
	t, m, err := g.named(name)
	if err != nil || t == nil || m.ID == t.n.id {
		return nil, err
	}
	return nil, g.handOver(ctx, t, func() member { return t.n.state.member(m.ID) }, "an administrator moved the lead from "+g.Name())
}

func (g *Group) serveRemove(ctx context.Context, name string) (any, error) {
	t, m, err := g.named(name)
	switch {
	case err != nil:
		return nil, err
	case t == nil:
		return nil, errOnlyVoter(name)
	case m.ID != t.n.id:
		return nil, t.n.remove(ctx, t.l, m)
	}
	t.n.mu.Lock()
	err = t.n.checkRemovalLocked(m)
	t.n.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return nil, g.handOver(ctx, t, t.n.successorLocked, m.Name+" was to be removed")
}

// handOver ends a serving term in favour of the member that pick returns, under node.mu. It then fails with errNotLeader, so that the request goes to
// the successor. A member that has just restarted or handed over gets a moment to be ready.
func (g *Group) handOver(ctx context.Context, t *ServingTerm, pick func() member, cause string) error {
	limited, cancel := context.WithTimeout(ctx, electionTicks*g.o.tick)
	defer cancel()
	var to member
	var disk membership.DiskState
	inContact := false
	err := t.n.await(limited, func() bool {
		to = pick()
		inContact = t.n.hearsLocked(to)
		disk = t.n.reportLocked(to.ID).Disk
		wouldYield := t.n.reportLocked(to.ID).yieldsTo(t.n.reportLocked(t.n.id))
		return to.Voter && !wouldYield && t.n.soundLocked(to) && t.n.lagLocked(to.ID) <= promoteLag
	})
	switch {
	case err == nil:
	case to.ID == 0:
		return status.Errorf(status.Busy, "no other replica is ready to lead: see lctl replica_status")
	case !inContact:
		return status.Errorf(status.Busy, "the replica %s is down: start it first", to.Name)
	case disk != "":
		return status.Errorf(status.Busy, "the disk of the replica %s is %s: see lctl replica_status", to.Name, disk)
	default:
		return status.Errorf(status.Busy, "the replica %s has not caught up: wait until lctl replica_status shows it as a follower without lag", to.Name)
	}
	select {
	case g.handOvers <- handOver{to, cause}:
		<-t.ctx.Done()
	case <-t.ctx.Done():
	}
	return errNotLeader
}
