package replica

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// forceStarts is how far a force raises the start count: the lost replicas may have begun serving terms that this one never heard of. It is
// less than a restore adds, so that a forgotten replica that is forced does not displace a restored MDT.
const forceStarts = 256

// Force makes this replica a group of one, and waits until it serves. What only the others had is lost. They are turned away if they return.
func (g *Group) Force(ctx context.Context) error {
	for {
		err := g.checkForce()
		if err == nil {
			err = g.checkSurvivors(ctx)
		}
		if err == nil {
			err = g.submit(g.forces, task{ctx: ctx})
		}
		if n := g.node.Load(); err == nil && n != nil {
			return n.await(ctx, func() bool { return g.servingTerm.Load() != nil })
		}
		if err != errNotLeader {
			return err
		}
	}
}

// awaitForce keeps a replica that its group contradicts offline, with its log untouched, until it is forced or stopped.
func (g *Group) awaitForce(why error) error {
	err := g.tables.open(g.identity()) // A survey asks what they hold.
	g.goOffline(why)
	for err == nil && g.ctx.Err() == nil && g.node.Load() == nil {
		err = g.idle(nil)
	}
	return err
}

func (g *Group) contradicted() bool { return errors.Is(g.Offline(), errDiverged) }

// checkSurvivors asks all replicas that run, with or without a log, and refuses a force that would lose more than one
// on another of them.
func (g *Group) checkSurvivors(ctx context.Context) error {
	holds, err := g.holds()
	if err != nil {
		return err
	}
	for _, other := range g.survey(ctx, g.knownAddresses(), true) {
		if err := other.objection(holds, g.node.Load() != nil, g.contradicted()); err != nil {
			return err
		}
	}
	return ctx.Err() // A survey that was cut short has missed some.
}

// objection is why another replica, which would keep transnos up to holds, must not be forced.
func (r *surveyReply) objection(holds store.Transno, hasLog, contradicted bool) error {
	sameHistory := contradicted == (r.Status.Absence.Kind == membership.Contradicted)
	switch name := r.Status.Self; {
	case r.unknown:
		return status.Errorf(status.Busy, "the replica at %s does not say how much it has: upgrade it, or stop it to give that up", r.address)
	case !sameHistory && contradicted: // Transnos of two histories cannot be compared.
		return nil
	case !sameHistory && r.Holds != 0:
		return status.Errorf(status.Busy, "the replica %s runs, and has committed changes that this one lacks: "+
			"run lctl replica_force there, or stop it to give them up", name)
	case r.takesPart() && r.Status.Serving:
		return status.Errorf(status.Busy, "the group has a leader, as %s sees it, and needs no force", name)
	case r.Holds > holds:
		return status.Errorf(status.Busy, "the replica %s has newer changes than this one: run lctl replica_force there", name)
	case r.Holds == holds && holds != 0 && r.takesPart() && !hasLog:
		return status.Errorf(status.Busy, "the replica %s has as much as this one, and a sound log: run lctl replica_force there", name)
	}
	return nil
}

// holds is the last of the group's transnos that a force of this replica would keep.
func (g *Group) holds() (store.Transno, error) {
	dev := g.Device()
	switch {
	case dev == nil && g.node.Load() != nil && g.tables.health().Rebuild == "":
		return 0, status.Errorf(status.Again, "%s is opening its tables: try again", g.Name())
	case dev == nil || g.tables.forked.Load():
		return 0, nil
	}
	last := dev.Last()
	entries, err := salvage(g.dir, last)
	if len(entries) > 0 {
		last = entries[len(entries)-1].Last()
	}
	return last, err
}

// salvage returns the entries of a log, damaged or not, that follow a transno without a gap.
func salvage(dir string, after store.Transno) (chain []boltdev.Entry, err error) {
	err = raftlog.Salvage(dir, func(e *pb.Entry) {
		changes := changesOf(e)
		if changes == nil {
			return
		}
		for len(chain) > 0 && chain[len(chain)-1].Last() > changes.Previous() { // A later leader did not have it.
			chain = chain[:len(chain)-1]
		}
		reached := after
		if len(chain) > 0 {
			reached = chain[len(chain)-1].Last()
		}
		if changes.Previous() <= reached && reached < changes.Last() {
			chain = append(chain, changes)
		}
	})
	return chain, err
}

// storeSalvaged adds to the tables what can be read of a log that is about to be replaced.
func (g *Group) storeSalvaged(dev *boltdev.Device) error {
	if g.tables.forked.Swap(false) {
		return nil
	}
	entries, err := salvage(g.dir, dev.Last())
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := dev.Apply(g.ctx, e); err != nil {
			return err
		}
	}
	return dev.WaitStored(g.ctx, dev.Last())
}

// checkForce refuses a force that is not needed, or not possible.
func (g *Group) checkForce() error {
	n := g.node.Load()
	switch id := g.identity(); {
	case id.ID == 0:
		return status.Errorf(status.Invalid, "%s has no replicas, and leads already", id.Name)
	case id.Removed:
		return status.Errorf(status.Invalid, "%v", ErrRemoved)
	case g.Offline() != nil && !g.contradicted():
		return status.Errorf(status.Invalid, "it is offline (%v): run lctl target_start %s first", g.Offline(), g.o.Device.Dir)
	case n == nil:
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	usable := func(m member) bool {
		if !n.hearsLocked(m) {
			return false
		}
		usablePeer := m.ID != n.id && !n.reportLocked(m.ID).Unusable
		return usablePeer || n.reportLocked(m.ID).Rebuild == ""
	}
	anotherServes := n.hearsLocked(member{ID: n.lead}) && n.reportLocked(n.lead).Serving && n.lead != n.id
	anyUsable := func() bool { return n.state.find(usable).ID != 0 || !n.own.Unusable }
	if anotherServes || (n.state.majority(n.hearsLocked) && anyUsable()) {
		return status.Errorf(status.Busy, "the group has a majority, and needs no force: take lost replicas out with lctl replica_remove")
	}
	return nil
}

// force carries out a task. Its own error ends the replica.
func (g *Group) force(o task) (err error) {
	id, n := g.identity(), g.node.Load()
	refusal := g.checkForce()
	if err := g.tables.open(id); err != nil && refusal == nil {
		refusal = err
	}
	whole := n != nil && g.tables.catchUp(context.Background(), n, n.view().state) // A rebuild may have left the tables behind the log.
	dev := g.tables.device()
	if refusal == nil && dev == nil {
		refusal = status.Errorf(status.Invalid, "%s has no tables (%s): force another replica, or restore a backup", id.Name,
			cmp.Or(g.tables.health().Rebuild, "it has no database"))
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
	if !whole {
		if err := errors.Join(g.closeNode(), g.storeSalvaged(dev)); err != nil {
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
		return g.startNode(n.log, true)
	}
	s.Transno = dev.Last()
	id.LogLost = false
	id.Forked = false
	id.Cause = ""
	g.tables.applied.Store(0)
	if g.contradicted() {
		g.setOffline(nil)
	}
	return g.begin(admission{id, s})
}

// forced is the state of a survivor whose tables have a transno.
func (s state) forced(survivor member, transno store.Transno, since time.Time) state {
	s.Forced++
	s.Members = []member{survivor}
	s.Changed = s.Index
	s.NextID = s.Forced<<32 | s.NextID&(1<<32-1)
	s.Starts = max(s.Starts, uint64(transno)>>store.CountBits) + forceStarts
	s.LostSince = cmp.Or(s.LostSince, since.UTC())
	s.Released = "an administrator forced it"
	return s
}
