package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

func TestFormatRisesWhenAllReplicasKnowIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, firstSeed())
		s.grow(3, func(h *host) { h.o.format = formatUnstated })
		s.storeMarker()
		for _, h := range s.hosts {
			h.stop()
			time.Sleep(5 * time.Second)
			if _, servingTerm := s.leader(); servingTerm.Format() != formatUnstated {
				t.Fatalf("format %d before %s is upgraded", servingTerm.Format(), h.o.Name)
			}
			h.o.format = Format
			h.o.Device.Specs = append(slices.Clone(h.o.Device.Specs), store.Spec{Name: "added"})
			h.start()
			s.settle()
			must(t, h.g.Transfer(t.Context(), h.o.Name))
			for _, other := range s.hosts { // Tables are copied in both directions.
				if other != h {
					other.g.tables.distrust("a test")
					s.verify()
				}
			}
			s.compare()
		}
		_, servingTerm := s.leader()
		if servingTerm.Format() != servingTerm.Device.Format() {
			t.Errorf("the group has format %d, its database %d", servingTerm.Format(), servingTerm.Device.Format())
		}
		old := s.newHost()
		old.o.format, old.o.Seeds = formatUnstated, []string{"mds0"}
		old.listen()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := old.g.Join(ctx, old.o.Name, true); status.Of(err) != status.Refused || !strings.Contains(err.Error(), "upgrade") {
			t.Errorf("an older replica joins: %v", err)
		}
	})
}

// A program without replicas serves a replica's directory alone, with the transnos that the group gives next.
func TestTablesChangedOutsideTheLogAreReplaced(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.storeMarker()
		h := s.hosts[0]
		h.stop()
		s.commit(put("synced", "in its absence"))
		dev := h.openDevice()
		tx := publish(dev, put("forked", "alone"))
		must(t, errors.Join(dev.WaitCommitted(t.Context(), tx.transno), dev.Close()))
		h.start()
		s.verify()
	})
}
