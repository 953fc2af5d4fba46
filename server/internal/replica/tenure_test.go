package replica

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/storetest"
)

const leaseTime = leaseTicks * defaultTick

func TestLeaseCountsFromTheRequestOfItsOwnTerm(t *testing.T) {
	now := time.Hour
	o := &Options{tick: defaultTick, Uptime: func() bootTime { return now }}
	earlier, l := &leadership{o: o, term: 4}, &leadership{o: o, term: 6}
	if l.renew(earlier.request()); l.leased() {
		t.Error("a ReadIndex of another term has renewed the lease")
	}
	request := l.request()
	now += leaseTime - 1
	if l.renew(request); !l.leased() {
		t.Error("a ReadIndex of this term has not renewed the lease")
	}
	if now++; l.leased() {
		t.Error("the lease counts from the reply")
	}
}

func TestGateHoldsWithoutTheLease(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		_, term := s.leader()
		term.n.step(func() { term.l.until.Store(0) })
		if !term.Pass() || !term.l.leased() {
			t.Error("the gate has not waited for the renewal")
		}
		s.hosts[0].isolate()
		time.Sleep(leaseTime)
		if term.ctx.Err() != nil {
			t.Fatal("the term has ended before its lease")
		}
		if term.Pass() {
			t.Error("the gate is open without the lease")
		}
	})
}

func TestConfirmDoesNotTrustTheLease(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		h, servingTerm := s.leader()
		must(t, servingTerm.Confirm(t.Context()))
		h.isolate()
		time.Sleep(defaultTick)
		if !servingTerm.Pass() {
			t.Fatal("the lease has run out early")
		}
		if servingTerm.Confirm(t.Context()) == nil {
			t.Error("a leader that reaches nobody is confirmed")
		}
	})
}

func TestSuccessorWaitsOutTheLeaseUnlessReleased(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		began := time.Now()
		must(t, s.hosts[2].g.Transfer(t.Context(), "mds1"))
		h, old := s.leader()
		if h != s.hosts[1] || time.Since(began) > leaseTime/2 {
			t.Errorf("%s leads %v after a hand-over to mds1", h.o.Name, time.Since(began))
		}
		s.settle()
		h.isolate()
		s.net.reset("mds1") // The others elect at once, and mds1 notices nothing.
		var next *ServingTerm
		s.await("a successor", func() bool { _, next = s.leader(); return next != old })
		if until := bootTime(old.l.until.Load()); next.l.elected >= until || h.o.Uptime() < until {
			t.Errorf("elected at %v and serving at %v: want the end of the old lease, %v, in between", next.l.elected, h.o.Uptime(), until)
		}
	})
}

func TestEventOfALeaderThatDiedIsTrouble(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		for _, h := range s.hosts {
			h.stop()
			h.o.Stats = stats.NewRegistry()
			h.start()
			s.settle()
		}
		succession := func(end func(leader *host)) stats.Event {
			leader, old := s.leader()
			end(leader)
			var next *ServingTerm
			s.await("a successor", func() bool {
				leader, next = s.leader()
				return next != old
			})
			events := leader.o.Stats.Events(0)
			return events[len(events)-1]
		}
		planned := succession(func(leader *host) {
			other := s.hosts[(slices.Index(s.hosts, leader)+1)%len(s.hosts)]
			must(t, leader.g.Transfer(t.Context(), other.o.Name))
		})
		if planned.Trouble != 0 {
			t.Errorf("after a hand-over: %+v", planned)
		}
		s.settle()
		var dead string
		failover := succession(func(leader *host) {
			dead = leader.o.Name
			leader.crash()
		})
		if failover.Trouble == 0 || !strings.Contains(failover.Cause, dead) {
			t.Errorf("after the death of %s: %+v", dead, failover)
		}
	})
}

func TestStartCountIsNotTheRaftTerm(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		before := s.commit(mixed(1)...)
		for _, h := range s.hosts {
			h.crash()
		}
		for _, h := range s.hosts {
			h.setRaftTerm(1 << 30)
			h.start()
		}
		after := s.commit(mixed(2)...)
		if _, term := s.leader(); term.l.term < 1<<30 || after>>store.CountBits != before>>store.CountBits+1 {
			t.Errorf("transno %#x follows %#x in raft term %d", after, before, term.l.term)
		}
	})
}

func TestDeposedLeaderStoresNothingUncommitted(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.commit(mixed(1)...)
		h, old := s.leader()
		h.isolate()
		n := s.publish(old, put("lost", "never committed"))
		if err := old.Device.WaitStored(t.Context(), n); !errors.Is(err, store.ErrStopped) || old.Device.Committed() >= n {
			t.Errorf("storing %#x without a majority: %v, committed %#x", n, err, old.Device.Committed())
		}
		s.commit(mixed(2)...)
		s.net.heal()
		s.settle()
		must(t, h.g.Transfer(t.Context(), h.o.Name))
		s.verify()
		if _, err := h.g.Device().Get(env.New(), storetest.Plain, []byte("lost")); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("the overlay has outlived its term: %v", err)
		}
	})
}

func TestSnapshotWaitsForTheStore(t *testing.T) {
	simulate(t, 2, firstSeed(), func(t *testing.T, s *sim) {
		_, term := s.leader()
		must(t, term.Device.WaitStored(t.Context(), term.Device.Last()))
		if n := s.commit(put("new", "v")); term.Device.Stored() >= n {
			t.Fatal("a commit has waited for the database")
		}
		found := false
		must(t, term.Device.Snapshot(func(v store.View) error {
			return v.Scan(storetest.Plain, []byte("new"), func(_, _ []byte) bool { found = true; return false })
		}))
		if !found {
			t.Error("a snapshot lacks a committed record")
		}
	})
}

func TestLabelsKeepReplicasFromStartingAlone(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		for _, h := range s.hosts {
			id, secret := h.g.identity().ID, string(h.g.Secret())
			h.crash()
			must(t, os.RemoveAll(filepath.Join(h.o.Device.Dir, DirName)))
			dev := h.openDevice()
			label := dev.Label()
			must(t, dev.Close())
			if label.Replica != id || label.UUID != "group" || string(label.FSKey) != "key" || secret != "secret" {
				t.Errorf("member %d has the label %+v and the secret %q", id, label, secret)
			}
			if CheckAlone(h.o.Device.Dir, label) == nil {
				t.Errorf("member %d may start alone", id)
			}
		}
	})
}

func TestNoSpaceWhenTheMajorityIsFull(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		_, term := s.leader()
		for _, step := range []struct {
			host    int
			reserve int64
			want    error
		}{{1, 1 << 60, nil}, {2, 1 << 60, store.ErrNoSpace}, {1, 1 << 20, nil}} {
			h := s.hosts[step.host]
			h.stop()
			h.o.Device.Reserve = step.reserve
			h.start()
			time.Sleep(time.Second)
			if err := term.Device.Throttle(t.Context(), false); !errors.Is(err, step.want) {
				t.Errorf("%+v: %v", step, err)
			}
			must(t, term.Device.Throttle(t.Context(), true)) // Deletes go on.
		}
	})
}

func TestEntryLargerThanAnRPCFrame(t *testing.T) {
	simulate(t, 2, firstSeed(), func(t *testing.T, s *sim) {
		s.commit(put("large", strings.Repeat("x", wire.BulkMax+wire.BodyMax+1)))
		s.verify()
	})
}
