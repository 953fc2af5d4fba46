package replica

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/storetest"
)

const supersededReason = "a newer MDT has the OSTs"

func TestSupersededGroupNeverStartsAgain(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		_, servingTerm := s.leader()
		servingTerm.Supersede(s.net.ctx, supersededReason)
		for _, h := range s.hosts {
			h.stop()
			if _, err := Open(h.o); err == nil || !strings.Contains(err.Error(), supersededReason) {
				t.Errorf("%s opens with %v", h.o.Name, err)
			}
		}
	})
}

func TestDeposedLeaderIsNotSuperseded(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		h, servingTerm := s.leader()
		h.isolate()
		servingTerm.Supersede(s.net.ctx, supersededReason)
		if _, err := os.Stat(h.path(DirName + "/" + supersededName)); err == nil {
			t.Error("a leader without a majority has ended for good")
		}
	})
}

// A restored MDT has the label of the group that it was backed up from.
func TestGroupsOfOneMDTDoNotMix(t *testing.T) {
	var old request
	simulate(t, 2, firstSeed(), func(_ *testing.T, s *sim) { old = request{Group: s.hosts[0].g.node.Load().group, From: founderID} })
	simulate(t, 2, firstSeed(), func(t *testing.T, s *sim) {
		n := s.hosts[1].g.node.Load()
		if old.To = n.id; n.checkSender(&old) == nil {
			t.Error("a member of the earlier group is heard")
		}
	})
}

// Followers would keep the old value under a good checksum.
func TestDeltaOnADamagedKeyIsNeverLeftOut(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.storeMarker()
		h, servingTerm := s.leader()
		setStopping := func(on bool) {
			for _, other := range s.hosts {
				other.g.tables.update(func() { other.g.tables.own.Stopping = on })
			}
			time.Sleep(heartbeatTicks * defaultTick)
			synctest.Wait()
		}
		setStopping(true) // The leader has no successor.
		h.flip("meta.db")
		n := s.publish(servingTerm, store.Step{Kind: store.Delta, Table: storetest.Tails, Key: []byte("marked"), Value: []byte("!")})
		if servingTerm.Device.WaitCommitted(s.net.ctx, n) == nil {
			t.Error("the transaction is committed without its delta")
		}
		setStopping(false)
		s.verify()
	})
}
