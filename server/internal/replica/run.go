package replica

import (
	"context"
	"errors"
	"os"
	"reflect"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/raftlog"
)

// task asks the Group's goroutine for something.
type task struct {
	ctx    context.Context
	via    string     // of a founding: application.Via
	secret *[]byte    // of a founding: receives Foundation.Secret
	done   chan error // capacity 1
}

// takePart does a replica's work until the activation ends, or the replica cannot go on.
func (g *Group) takePart() error {
	err := g.awaitFounding()
	for err == nil && g.ctx.Err() == nil {
		switch n := g.node.Load(); {
		case n == nil:
			err = g.rejoin()
		case n.ctx.Err() != nil:
			err = g.nodeEnded(context.Cause(n.ctx))
		default:
			err = g.work(n)
		}
	}
	return err
}

// work does the next thing that a member has to do, or waits for one.
func (g *Group) work(n *node) error {
	t, id := &g.tables, g.identity()
	due := g.o.Uptime() >= t.retryAt
	if due && t.device() == nil {
		if err := t.open(id); err != nil {
			return err
		}
	}
	v := n.view()
	usable, distrusted := t.catchUp(g.ctx, n, v.state), t.health().Rebuild != ""
	switch {
	case v.leading != nil && distrusted && n.successor().ID != 0:
		n.transfer(n.successor())
	case due && distrusted && n.source().ID != 0:
		if err := g.checkMounted(); err != nil {
			return err
		}
		err := t.rebuild(g.ctx, n, n.source(), id)
		if err == nil {
			return g.setForked(false)
		}
		t.retryAt = g.o.Uptime() + electionTicks*g.o.tick
		if err.Error() != t.lastErr && g.ctx.Err() == nil {
			t.lastErr = err.Error()
			g.o.Log.Warn("cannot catch up, trying again", "err", err)
		}
	case v.leading != nil && usable:
		g.takeOver(n, v.leading)
		if t.health().Rebuild != "" { // A disk that fails every commit must not use up the start count.
			t.retryAt = g.o.Uptime() + electionTicks*g.o.tick
		}
	case due && t.device() == nil:
		t.retryAt = g.o.Uptime() + heartbeatTicks*g.o.tick
	}
	return g.idle(v.changed)
}

// idle waits for a change, a second at most, and carries out a force meanwhile.
func (g *Group) idle(changed <-chan struct{}) error {
	select {
	case o := <-g.forces:
		return g.force(o)
	case <-changed:
	case <-time.After(leaseTicks * g.o.tick):
	case <-g.ctx.Done():
	}
	return nil
}

func (g *Group) startNode(log *raftlog.Log, vetted bool) error {
	if g.tables.abandoned.Load() {
		return errors.Join(errAbandoned, log.Close())
	}
	n, err := newNode(nodeHost{&g.o, &g.tables, &g.clock, &g.watchdog}, g.identity(), log, vetted)
	if err == nil {
		g.node.Store(n)
		n.wait.Go(func() { g.watch(n) })
		n.wait.Go(func() { g.tendDirectory(n) })
	}
	return err
}

func (g *Group) closeNode() error {
	n := g.node.Swap(nil)
	if n == nil {
		return nil
	}
	n.close()
	if context.Cause(n.ctx) == context.Canceled && !n.disk.failed {
		_ = n.saveWitnessed() // The note of a second ago is nearly as good.
	}
	return n.log.Close()
}

// nodeEnded returns nil if the replica can go on by joining again, or has been forced.
func (g *Group) nodeEnded(why error) error {
	_ = g.closeNode() // The log is of no more use.
	switch {
	case errors.Is(why, raftlog.ErrDamaged), errors.Is(why, errOutdated):
		return g.loseLog(why)
	case errors.Is(why, errDiverged):
		return g.awaitForce(why)
	case errors.Is(why, ErrRemoved):
		return errors.Join(why, g.setIdentity(func(id *identity) { id.Removed = true }))
	}
	return why
}

func (g *Group) loseLog(why error) error {
	if err := g.checkMounted(); err != nil {
		return err
	}
	g.o.Log.Error("this replica has lost a part of its log, and joins its group anew: check the disk", "err", why)
	g.o.Stats.Note(stats.Event{Kind: stats.EventDamage, Trouble: 1, Subject: g.Name(), Title: "joins its group anew", Cause: why.Error()})
	_ = os.Mkdir(g.dir, 0o700) // It may have gone with the log.
	return g.setIdentity(func(id *identity) {
		id.LogLost = true
		id.Cause = why.Error()
	})
}

// tendDirectory does the periodic work that may wait for the disk, and so must hold up neither raft nor watch.
func (g *Group) tendDirectory(n *node) {
	var failed uint64 // state.Changed at the last failure
	for first := true; first || sleep(n.ctx, g.o.tick); first = false {
		g.tables.measure(n)
		v, id := n.view(), g.identity()
		failedBefore := failed != 0 && failed == v.Changed
		upToDate := reflect.DeepEqual(id.Members, v.Members) && id.Forced == v.Forced
		if failedBefore || upToDate {
			continue
		}
		if err := g.setIdentity(func(id *identity) {
			id.Members = v.Members
			id.Forced = v.Forced
		}); err != nil {
			failed = v.Changed
			g.o.Log.Warn("cannot note the members beside the log", "err", err)
		}
	}
}

func (g *Group) tellChanged(leader []string) {
	g.tellMu.Lock()
	defer g.tellMu.Unlock()
	g.o.Service.Changed(leader)
}

// watch tells the log and the Service of changes of the members and the leader. It looks at every tick, since a wait for
// changes would wake it for every commit.
func (g *Group) watch(n *node) {
	var seen view
	for first := true; first || sleep(n.ctx, g.o.tick); first = false {
		v := n.view()
		if !first && v.lead == seen.lead && v.Changed == seen.Changed && v.ElectionCount == seen.ElectionCount {
			continue
		}
		var leader []string
		if v.lead != n.id {
			leader = v.member(v.lead).Addresses
		}
		if v.lead != seen.lead && leader != nil {
			g.o.Log.Info("this replica follows", "leader", v.member(v.lead).Name)
		}
		if !first {
			g.logChanges(&seen.state, &v.state, v.leading != nil)
		}
		g.tellChanged(leader)
		seen = v
	}
}

func (g *Group) logChanges(old, now *state, leads bool) {
	say := func(m member, title string) {
		g.o.Log.Info(m.Name+" "+title, "address", m.Addresses[0])
		if leads {
			g.o.Stats.Note(stats.Event{Kind: stats.EventChange, Subject: m.Name, Title: title})
		}
	}
	for _, m := range old.Members {
		if now.member(m.ID).ID == 0 {
			say(m, "has left the group of replicas")
		}
	}
	voters := 0
	for _, m := range now.Members {
		if m.Voter {
			voters++
		}
		switch was := old.member(m.ID); {
		case m.Voter && !was.Voter:
			say(m, "has caught up, and is a voter")
		case was.ID == 0:
			say(m, "has joined the group of replicas as a learner")
		}
	}
	if old.Changed != now.Changed && voters == 2 && len(now.Members) == 2 {
		g.o.Log.Warn("a group of two survives nothing: it stops when either replica does; add a third")
	}
}
