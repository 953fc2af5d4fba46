package replica

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/redundancy"
)

// obstacles returns what the leader has against the stop of a host, and against calling that host returned.
func (s *sim) obstacles(h *host) (toStop, toReturn string) {
	leader, _ := s.leader()
	c, host := maintenance.Cluster{Group: leader.g.Status()}, maintenance.Host{Replicas: []string{h.o.Name}}
	return strings.Join(c.ObstaclesToStop(host, maintenance.Files{}), "; "),
		strings.Join(c.ObstaclesToReturn(host, &redundancy.Status{Counted: true}, maintenance.Files{}), "; ")
}

// TestMaintenanceWaitsForTablesToOpen: a former leader opens its tables anew, and shows no lag meanwhile.
// Until they are open it is no successor, and has not returned.
func TestMaintenanceWaitsForTablesToOpen(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		first, _ := s.leader()
		others := slices.DeleteFunc(s.running(), func(h *host) bool { return h == first })
		second, last := others[0], others[1]
		for _, step := range [][2]*host{{first, second}, {second, last}} {
			from, to := step[0], step[1]
			from.g.tables.forked.Store(true) // This holds the tables back from the log, as skipping many entries does.
			must(t, to.g.Transfer(t.Context(), to.o.Name))
		}
		s.await("a leader without a successor", func() bool { return last.g.node.Load().successor().ID == 0 })
		if toStop, _ := s.obstacles(last); !strings.Contains(toStop, "opening their tables") {
			t.Errorf("against the leader's stop: %q", toStop)
		}
		if _, toReturn := s.obstacles(first); !strings.Contains(toReturn, "opening its tables") {
			t.Errorf("against a former leader's return: %q", toReturn)
		}

		first.g.tables.forked.Store(false)
		s.await("the end of the obstacles", func() bool {
			toStop, _ := s.obstacles(last)
			_, toReturn := s.obstacles(first)
			return toStop+toReturn == ""
		})
	})
}

// TestMaintenanceCountsNoStoppingReplica: a replica that has been told to stop still reports, but will be no part of the majority.
func TestMaintenanceCountsNoStoppingReplica(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		leader, _ := s.leader()
		others := slices.DeleteFunc(s.running(), func(h *host) bool { return h == leader })
		stopping := &others[0].g.tables
		stopping.update(func() { stopping.own.Stopping = true })
		s.await("a refusal to stop a second replica", func() bool {
			toStop, _ := s.obstacles(others[1])
			return strings.Contains(toStop, "no majority")
		})
	})
}

// alarmed counts the replicas on which health warns of the group.
func (s *sim) alarmed() (count int) {
	for _, h := range s.running() {
		found := health.CheckGroup(new(h.g.Status()), time.Now())
		if slices.ContainsFunc(found, func(f admin.Finding) bool { return f.Severity != admin.Transient }) {
			count++
		}
	}
	return count
}

// TestHealthGivesReplicasTimeToConnectAnew: a follower closes its own connections during a rotation of the keys.
func TestHealthGivesReplicasTimeToConnectAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rotating atomic.Bool
		s := newSim(t, firstSeed())
		s.grow(3, func(h *host) { h.o.KeysRotating = rotating.Load })
		time.Sleep(time.Second) // Each has had the reports of the others by then.
		leader, _ := s.leader()
		followers := slices.DeleteFunc(s.running(), func(h *host) bool { return h == leader })
		followers[0].isolate()
		for _, step := range []struct {
			rotating bool
			wait     time.Duration
			want     int
		}{{false, 2 * time.Second, 3}, {true, time.Second, 0}, {true, reconnectTicks * defaultTick, 3}} {
			rotating.Store(step.rotating)
			time.Sleep(step.wait)
			if got := s.alarmed(); got != step.want {
				t.Errorf("%+v: health warns on %d replicas", step, got)
			}
		}
		s.net.heal()
		s.settle()
	})
}
