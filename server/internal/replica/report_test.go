package replica

import (
	"testing"

	"github.com/strakefs/strake/internal/maintenance"
	"github.com/strakefs/strake/internal/redundancy"
)

// TestMaintenanceSeesThatNoReplicaCanTakeTheLead: a former leader opens its tables anew, and shows no lag meanwhile.
// Until they are open it has not returned, and it is no successor. Nor is a replica that stops.
func TestMaintenanceSeesThatNoReplicaCanTakeTheLead(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		former, next, stopping := s.hosts[0], s.hosts[1], s.hosts[2]
		hostOf := func(h *host) maintenance.Host { return maintenance.Host{Name: h.o.Name, Replicas: []string{h.o.Name}} }
		obstacles := func() (toStop, toReturn []string) {
			c := maintenance.Cluster{Group: next.g.Status()}
			return c.ObstaclesToStop(hostOf(next), maintenance.Files{}),
				c.ObstaclesToReturn(hostOf(former), &redundancy.Status{Counted: true}, maintenance.Files{})
		}

		former.g.tables.forked.Store(true) // This keeps the tables from reaching the log, as a long log would.
		must(t, next.g.Transfer(t.Context(), next.o.Name))
		stopping.g.tables.update(func() { stopping.g.tables.own.Stopping = true })
		s.await("a leader without a successor", func() bool { return next.g.node.Load().successor().ID == 0 })
		if toStop, toReturn := obstacles(); len(toStop) == 0 || len(toReturn) == 0 {
			t.Errorf("obstacles to the leader's stop: %q, to the former leader's return: %q; %+v", toStop, toReturn, next.g.Status().Replicas)
		}

		former.g.tables.forked.Store(false)
		s.await("the end of all obstacles", func() bool {
			toStop, toReturn := obstacles()
			return len(toStop)+len(toReturn) == 0
		})
	})
}
