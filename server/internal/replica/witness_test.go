package replica

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/health"
)

// snapshot copies the directory of a host, which may be running.
func (h *host) snapshot() string {
	synctest.Wait()
	dir := h.s.t.TempDir() + "/snapshot"
	must(h.s.t, exec.Command("cp", "-a", h.o.Device.Dir, dir).Run())
	return dir
}

func (h *host) putBack(snapshot string) {
	h.crash()
	must(h.s.t, os.RemoveAll(h.o.Device.Dir))
	must(h.s.t, exec.Command("cp", "-a", snapshot, h.o.Device.Dir).Run())
}

func TestRolledBackReplicaJoinsAnew(t *testing.T) {
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				h := s.hosts[i]
				old := h.snapshot()
				for round := range 2 { // The second time, the snapshot has the number of a former member.
					s.commit(mixed(round)...)
					time.Sleep(time.Second)
					h.putBack(old)
					must(t, s.hosts[2].g.Transfer(t.Context(), "mds2"))
					_, servingTerm := s.leader()
					h.start()
					s.awaitFinding(h, "put back")
					s.verify()
					if !servingTerm.Pass() {
						t.Error("it has deposed the leader")
					}
				}
			})
		})
	}
}

// Only the leader and the replica that is put back had the last commit.
func TestRolledBackReplicaElectsNobody(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		leader, h, witness := s.hosts[0], s.hosts[1], s.hosts[2]
		old := h.snapshot()
		s.commit(mixed(1)...)
		time.Sleep(2 * time.Second)
		witness.crash()
		s.commit(mixed(2)...)
		leader.crash()
		h.putBack(old)
		h.start()
		witness.start()
		time.Sleep(10 * time.Second)
		if len(s.servingTerms) != 1 {
			t.Fatal("a leader without the last commit was elected")
		}
		leader.start()
		s.verify()
	})
}

// Witnesses stop a majority that was put back before it gets this far, so the test makes up its leader's message.
func TestReplicaThatIsContradictedKeepsItsLog(t *testing.T) {
	for _, conflict := range []string{"an entry", "the entry before"} {
		t.Run(conflict, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				s.commit(mixed(1)...)
				time.Sleep(time.Second)
				h := s.hosts[2]
				n := h.g.node.Load()
				v := n.view()
				later := new(v.Term + 1)
				m := &pb.Message{Type: new(pb.MsgApp), From: &v.lead, To: &n.id, Term: later, Index: &v.Index, LogTerm: later}
				if conflict == "an entry" {
					m.Index, m.LogTerm = new(v.Index-1), &v.Term
					m.Entries = []*pb.Entry{{Index: &v.Index, Term: later}}
				}
				n.receive(m)
				s.awaitFinding(h, "contradicts")
				s.commit(mixed(2)...)
				kept, err := Inspect(h.o.Device.Dir)
				if err != nil || kept.Logged != v.Transno || !errors.Is(h.g.Offline(), errDiverged) {
					t.Errorf("it had transno %v, has %+v (%v), and is offline for: %v", v.Transno, kept, err, h.g.Offline())
				}
			})
		})
	}
}

// One replica was away and another is put back, so no witness keeps them from electing a leader.
func TestContradictedReplicaIsForced(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		current, back, away := s.hosts[0], s.hosts[1], s.hosts[2]
		s.verify()
		away.crash()
		old := back.snapshot()
		s.commit(mixed(1)...)
		s.commit(mixed(3)...) // Its frame records that the one before is committed.
		time.Sleep(2 * time.Second)
		current.crash()
		back.putBack(old)
		history := s.history
		s.history, s.committed = nil, 0 // The outdated majority breaks the model's promises.
		back.start()
		away.start()
		s.commit(mixed(2)...)
		current.start()
		s.await("the contradiction", current.g.contradicted)
		time.Sleep(5 * time.Second)
		found := health.CheckGroup(new(away.g.Status()), time.Now())
		if !strings.Contains(fmt.Sprint(found), "Run lctl replica_force on its host") {
			t.Errorf("health says %v", found)
		}
		for _, h := range []*host{away, back} {
			if err := h.g.Force(t.Context()); err == nil || !strings.Contains(err.Error(), current.o.Name+" runs") {
				t.Fatalf("a force of %s: %v", h.o.Name, err)
			}
		}
		s.history = history
		must(t, current.g.Force(t.Context()))
		s.await("the end of the outdated member", away.removed.Load)
		away.stop()
		s.verify()
	})
}

func TestClonedReplicaIsRefused(t *testing.T) {
	for _, c := range []struct {
		name            string
		original        int
		behind, unaware bool // unaware: it does not reach the original, as if it had the same address
	}{
		{name: "leader", original: 0},
		{name: "leader, unaware", original: 0, unaware: true},
		{name: "follower, behind and unaware", original: 1, behind: true, unaware: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				time.Sleep(time.Second)
				h, clone := s.hosts[c.original], s.newHost()
				id := h.g.identity().ID
				clone.putBack(h.snapshot())
				if c.behind {
					s.storeMarker()
				}
				if c.unaware {
					s.net.cut(clone.o.Name, h.o.Name)
				}
				clone.start()
				s.awaitFinding(h, "exists twice")
				if len(s.servingTerms) != 1 || new(clone.g.Status()).Leads() {
					t.Errorf("%d tenures; the clone reports %+v", len(s.servingTerms), clone.g.Status())
				}
				h.crash()
				time.Sleep(5 * time.Second)
				h.start()
				clone.stop()
				s.awaitHealthy()
				if h.g.identity().ID != id {
					t.Error("the original has lost its place")
				}
			})
		})
	}
}

func TestAllReplicasGetNewAddresses(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.storeMarker()
		for _, h := range s.hosts {
			h.stop()
		}
		for i, address := range []string{"new0", "new1", "mds0"} {
			s.hosts[i].o.Addresses = []string{address}
			s.hosts[i].start()
		}
		s.awaitHealthy()
		s.await("the new addresses", func() bool { return fmt.Sprint(s.hosts[0].g.Addresses()) == "[new0 new1 mds0]" })
	})
}

func TestForceIsRefusedBesideABetterSurvivor(t *testing.T) {
	for name, damagedHasMore := range map[string]bool{"as much and a sound log": false, "more in a damaged log": true} {
		t.Run(name, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				s.storeMarker()
				damaged, sound := s.hosts[1], s.hosts[2]
				worse, better := damaged, sound
				if damagedHasMore {
					sound.crash()
					worse, better = sound, damaged
				}
				last := s.commit(mixed(1)...)
				synctest.Wait()
				damaged.crash()
				s.hosts[0].crash()
				damaged.flip("replica/*.log")
				damaged.start()
				sound.start()
				time.Sleep(3 * time.Second)
				if _, up := new(damaged.g.Status()).Voters(); up != 1 {
					t.Errorf("the damaged replica sees %d voters up", up)
				}
				if err := worse.g.Force(t.Context()); !errors.Is(err, status.Busy) || !strings.Contains(err.Error(), better.o.Name) {
					t.Fatalf("forcing the worse survivor: %v", err)
				}
				must(t, better.g.Force(t.Context()))
				if _, servingTerm := s.leader(); servingTerm.Device.Last() != last {
					t.Errorf("it has transno %#x, want %#x", servingTerm.Device.Last(), last)
				}
			})
		})
	}
}

func TestFollowerCatchesUpFromTheLeadersDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, firstSeed())
		s.grow(3, func(h *host) { h.o.segmentBytes = 2 << 20 })
		s.storeMarker()
		replaced := s.watchDatabases()
		s.hosts[1].stop()
		_, servingTerm := s.leader()
		for missed := servingTerm.n.view().Index + 1; servingTerm.n.log.InMemory(missed); {
			s.commit(put("large", strings.Repeat("x", 1<<20)))
		}
		s.hosts[1].start()
		s.verify()
		if replaced() != "" {
			t.Error("it has copied the tables")
		}
	})
}
