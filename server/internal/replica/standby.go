package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/store"
)

// A replica that takes no part in raft stands by: each second it tells the others why, and learns from them how the
// group is. So health names it on every host, and its own process still finds the leader.

// absenceTicks is how long a member remembers what such a replica has said.
const absenceTicks = 2 * silentTicks

// surveyRequest asks any replica how it is.
type surveyRequest struct {
	Name    string             `json:"name"`
	Absence membership.Absence `json:"absence,omitzero"`
	// Holds asks for surveyReply.Holds, which takes reading the log.
	Holds bool `json:"holds,omitempty"`
}

type surveyReply struct {
	Process uint64            `json:"process"`
	Status  membership.Status `json:"status"`
	// Holds is the last transno that a force of the replica would keep.
	Holds store.Transno `json:"holds,omitempty"`

	address string
	// unknown says that a replica runs there and has not told how it is. Nothing but the address is valid then.
	unknown bool
}

func (r *surveyReply) takesPart() bool {
	return !r.unknown && r.Status.Absence.Kind == "" && !r.Status.Removed
}

// reportedAbsence is what a replica that stands by has said, and when.
type reportedAbsence struct {
	membership.Absence
	at bootTime
}

func (g *Group) serveSurvey(_ context.Context, q surveyRequest) (r surveyReply, err error) {
	if n := g.node.Load(); n != nil && q.Absence.Kind != "" {
		n.step(func() {
			if m := n.state.named(q.Name); m.ID != 0 {
				n.absences[m.ID] = reportedAbsence{q.Absence, n.o.Uptime()}
			}
		})
	}
	r = surveyReply{Process: g.process, Status: g.Status()}
	if q.Holds {
		r.Holds, err = g.holds()
	}
	return r, err
}

// absenceLocked is what a member's process, or that of its copy, has lately told any member.
func (n *node) absenceLocked(m member) membership.Absence {
	a := n.ownAbsenceLocked(m)
	for _, p := range n.peers {
		if a.Kind == "" && n.reportsLocked(p) {
			a = p.report.Absences[m.ID]
		}
	}
	return a
}

func (n *node) ownAbsenceLocked(m member) membership.Absence {
	a := n.absences[m.ID]
	if n.o.Uptime()-a.at > absenceTicks*n.o.tick || (n.hearsLocked(m) && a.Kind != membership.Duplicate) {
		return membership.Absence{}
	}
	return a.Absence
}

// survey asks all addresses at once, and returns the replies of the group's other replicas.
func (g *Group) survey(ctx context.Context, addresses []string, holds bool) []surveyReply {
	q := surveyRequest{Name: g.Name(), Absence: g.absence(), Holds: holds}
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	replies := make([]surveyReply, len(addresses))
	var wait sync.WaitGroup
	for i, address := range addresses {
		if slices.Contains(g.o.Addresses, address) {
			continue
		}
		wait.Go(func() {
			c, err := g.dialAsOutsider(ctx, address)
			if err != nil {
				return
			}
			defer c.close()
			if !holds {
				c.patience = silentTicks * g.o.tick
			}
			r := &replies[i]
			if err := c.call(verbSurvey, q, r); status.Of(err) != status.WrongTarget && r.Process != g.process {
				r.address = address
				r.unknown = err != nil
			}
		})
	}
	wait.Wait()
	return slices.DeleteFunc(replies, func(r surveyReply) bool { return r.address == "" })
}

// dialAsOutsider connects without a member's number.
func (g *Group) dialAsOutsider(ctx context.Context, address string) (*conn, error) {
	c, _, err := dial(ctx, &g.o, []string{address}, request{Group: g.identity().Group})
	return c, err
}

// knownAddresses are all at which another replica may be.
func (g *Group) knownAddresses() []string {
	all := slices.Concat(g.Addresses(), g.o.Seeds)
	if r := g.informant.Load(); r != nil {
		for _, other := range r.Status.Replicas {
			all = append(all, other.Address)
		}
	}
	var once []string
	for _, a := range all {
		if !slices.Contains(once, a) {
			once = append(once, a)
		}
	}
	return once
}

// absence is why this replica takes no part in its group, if it takes none.
func (g *Group) absence() (a membership.Absence) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.id.ID == 0 || g.id.Removed:
		return a
	case g.offline == errDuplicate:
		a.Kind = membership.Duplicate
		a.Reason = g.offline.Error()
	case errors.Is(g.offline, errDiverged):
		a.Kind = membership.Contradicted
		a.Reason = g.offline.Error()
	case g.offline != nil:
		a.Kind = membership.Offline
		a.Reason = g.offline.Error()
	case g.node.Load() != nil:
		return a
	case g.id.LogLost:
		a.Kind = membership.Joining
		a.Reason = cmp.Or(g.id.Cause, "its log is damaged")
	case g.DiskHangs():
		a.Kind = membership.Starting
		a.Reason = "its disk hangs"
	default:
		a.Kind = membership.Starting
		a.Reason = "it opens its directory"
	}
	a.Address = g.o.Addresses[0]
	a.Dir = g.o.absoluteDir
	return a
}

// standBy runs until ctx ends, and does nothing while the replica takes part.
func (g *Group) standBy(ctx context.Context) {
	period := g.o.tick * 5 / 2 // 250 ms by default, which an idle MDS wakes for anyway.
	for due := bootTime(0); cadence.Await(ctx, period); {
		if g.absence().Kind == "" {
			g.informant.Store(nil)
			continue
		}
		if g.o.Uptime() < due {
			continue
		}
		var best *surveyReply
		var leader []string
		for _, r := range g.survey(ctx, g.knownAddresses(), false) {
			if r.Status.Leads() && r.Status.Serving {
				best = &r
				leader = []string{r.address}
			} else if r.takesPart() && best == nil {
				best = &r
			}
		}
		g.informant.Store(best)
		if g.absence().Kind != "" && ctx.Err() == nil {
			g.tellChanged(leader)
		}
		due = g.o.Uptime() + leaseTicks*g.o.tick
	}
}

// standbyStatus is the group as a member has last described it.
func (g *Group) standbyStatus(id identity, own membership.Absence) (s membership.Status) {
	if r := g.informant.Load(); r != nil {
		s = r.Status
		s.Replicas = slices.Clone(s.Replicas)
	} else {
		s.Outdated = true
		for _, m := range id.Members {
			s.Replicas = append(s.Replicas, m.describe())
		}
	}
	i := slices.IndexFunc(s.Replicas, func(r membership.Replica) bool { return r.Node == id.Name })
	if i < 0 {
		i = len(s.Replicas)
		s.Replicas = append(s.Replicas, member{Name: id.Name, Addresses: g.o.Addresses}.describe())
	}
	s.Absence = own
	s.Replicas[i].Absence = own
	return s
}

// checkOriginal refuses a replica that has a new address while it still runs at its old one.
func (g *Group) checkOriginal(id identity) error {
	known := state{Members: id.Members}
	for _, r := range g.survey(g.ctx, known.member(id.ID).Addresses, false) {
		if r.takesPart() && r.Status.Self == id.Name {
			return errDuplicate
		}
	}
	return nil
}

// runsElsewhere reports whether the group has a running member with the name of this replica, which stands by.
func (g *Group) runsElsewhere() bool {
	r, id := g.informant.Load(), g.identity()
	return r != nil && id.ID != applicantID && slices.ContainsFunc(r.Status.Replicas, func(m membership.Replica) bool {
		return m.Node == id.Name && m.Role != membership.Down
	})
}
