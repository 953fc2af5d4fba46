package replica

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/store"
)

// simDisk delays or fails the writes of a host's watchdog, log and database.
type simDisk struct {
	delay, databaseDelay atomic.Int64
	broken               atomic.Bool
}

func waitOut(delay *atomic.Int64) {
	for began := time.Now(); time.Since(began) < time.Duration(delay.Load()); {
		time.Sleep(defaultTick)
	}
}

func (d *simDisk) write() error {
	waitOut(&d.delay)
	if d.broken.Load() {
		return unix.EIO
	}
	return nil
}

func (d *simDisk) commit(point string) error {
	if point == "commit" {
		waitOut(&d.databaseDelay)
	}
	return nil
}

func (d *simDisk) repair() {
	d.delay.Store(0)
	d.databaseDelay.Store(0)
	d.broken.Store(false)
}

// awaitFinding waits until the only finding on every host that runs is about h, and has a text in its title.
func (s *sim) awaitFinding(h *host, text string) {
	s.t.Helper()
	began := time.Now()
	s.await("a finding that "+h.o.Name+" "+text, func() bool {
		return !slices.ContainsFunc(s.running(), func(at *host) bool {
			found := health.CheckGroup(new(at.g.Status()), time.Now())
			return len(found) != 1 || found[0].Subject != "Replica "+h.o.Name || !strings.Contains(found[0].Title, text)
		})
	})
	if took := time.Since(began); took > 20*time.Second {
		s.t.Errorf("the finding took %v", took)
	}
}

func (s *sim) awaitHealthy() {
	s.t.Helper()
	s.await("the end of all findings", func() bool {
		return !slices.ContainsFunc(s.running(), func(h *host) bool { return len(health.CheckGroup(new(h.g.Status()), time.Now())) > 0 })
	})
	s.verify()
}

func TestLeaderWithASickDiskHandsOver(t *testing.T) {
	for _, c := range []struct {
		name, finding string
		delay, limit  time.Duration
		idle          bool
	}{
		{name: "hung", finding: "hangs", delay: time.Hour, limit: 8 * time.Second},
		{name: "hung while idle", finding: "hangs", delay: time.Hour, limit: 9 * time.Second, idle: true},
		{name: "slow", finding: "very slow", delay: 2 * time.Second, limit: 15 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				h, _ := s.leader()
				stop := s.load()
				if c.idle {
					stop()
				}
				h.disk.delay.Store(int64(c.delay))
				time.Sleep(c.limit)
				if own := h.g.Status(); own.Leads() || !own.Serving {
					t.Errorf("after %v the old leader reports %+v", c.limit, own)
				}
				s.commit(mixed(1)...)
				s.awaitFinding(h, c.finding)
				if err := h.g.Transfer(t.Context(), h.o.Name); status.Of(err) != status.Busy {
					t.Errorf("moving the lead back: %v", err)
				}
				stop()
				h.disk.repair()
				s.awaitHealthy()
				if len(s.servingTerms) != 2 {
					t.Errorf("%d tenures", len(s.servingTerms))
				}
			})
		})
	}
}

func TestLeaderWithAHungDatabaseHandsOver(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.commit(mixed(1)...)
		h, _ := s.leader()
		h.disk.databaseDelay.Store(int64(time.Hour))
		time.Sleep(8 * time.Second)
		if next, _ := s.leader(); next == h {
			t.Error("it still leads")
		}
		s.awaitFinding(h, "hangs")
		h.disk.repair()
		s.awaitHealthy()
	})
}

func TestHungDiskIsReplacedAndWakesUpLater(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.storeMarker()
		h := s.hosts[1]
		h.stop()
		first := new(simDisk)
		h.o.probe, h.o.beforeWrite = first.write, first.write
		h.start()
		s.awaitHealthy()
		first.delay.Store(int64(time.Hour))
		defer first.repair()
		s.commit(mixed(1)...)
		s.awaitFinding(h, "hangs")
		old, log := h.g, h.g.node.Load().log
		if err := old.Stop(t.Context()); err != ErrDiskHangs {
			t.Fatalf("stop: %v", err)
		}
		if err := old.Restart(t.Context(), true); err != ErrDiskHangs {
			t.Fatalf("giving up a disk that is still mounted: %v", err)
		}
		must(t, os.Rename(h.o.Device.Dir, h.o.Device.Dir+".unmounted"))
		must(t, os.MkdirAll(old.dir, 0o700))
		if err := old.Restart(t.Context(), true); err != ErrDiskReplaced {
			t.Fatalf("starting on the new disk: %v", err)
		}
		h.g = old.Abandon()
		first.repair()
		<-old.done
		logErr, identityErr := log.Rotate(new(state).snapshot()), old.setIdentity(func(*identity) {})
		if made, _ := os.ReadDir(old.dir); len(made) > 0 || logErr == nil || identityErr == nil {
			t.Errorf("the abandoned replica has made %v on the new disk: %v, %v", made, logErr, identityErr)
		}
	})
}

func TestNobodyIsThrownOutIfAllDisksAreSlow(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		slowDown := func(delay time.Duration) {
			for _, h := range s.hosts {
				h.disk.delay.Store(int64(delay))
				time.Sleep(3 * defaultTick)
			}
		}
		slowDown(7 * time.Second)
		s.commit(mixed(1)...)
		s.commit(mixed(2)...)
		slowDown(0)
		s.awaitHealthy()
		if len(s.servingTerms) != 1 {
			t.Errorf("%d tenures", len(s.servingTerms))
		}
		s.hosts[0].crash()
		slowDown(3 * time.Second)
		s.commit(mixed(3)...)
	})
}

func TestReplicaWithAFailedDiskGoesOfflineAndComesBack(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.storeMarker()
		h, _ := s.leader()
		id := h.g.identity().ID
		h.disk.broken.Store(true)
		s.awaitFinding(h, "input/output error")
		must(t, h.g.Transfer(t.Context(), "mds2")) // Its process still reaches the leader.
		if err := s.hosts[1].g.Stop(t.Context()); status.Of(err) != status.Busy {
			t.Errorf("stopping a second replica: %v", err)
		}
		h.disk.repair()
		must(t, h.g.Restart(t.Context(), false))
		s.awaitHealthy()
		if h.g.identity().ID != id {
			t.Error("a passing error has cost the log")
		}

		h, _ = s.leader()
		must(t, h.g.Stop(t.Context()))
		s.awaitFinding(h, "target_stop")
		must(t, os.RemoveAll(h.o.Device.Dir))
		if err := h.g.Restart(t.Context(), false); status.Of(err) != status.NotExist {
			t.Errorf("an empty directory without replace: %v", err)
		}
		must(t, h.g.Restart(t.Context(), true))
		s.awaitHealthy()
	})
}

func TestFullDisksCostNoErrorAndNoMajority(t *testing.T) {
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=32m"); err != nil {
		t.Skipf("no tmpfs: %v", err)
	}
	defer unix.Unmount(disk, unix.MNT_DETACH)
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, firstSeed())
		s.grow(3, func(h *host) {
			h.o.segmentBytes, h.o.Device.Reserve = 1<<20, 8<<20
			if h == s.hosts[0] {
				h.o.Device.Dir = disk + "/mdt"
			}
		})
		s.storeMarker()
		_, servingTerm := s.leader()
		synctest.Wait()
		if err := os.WriteFile(disk+"/filler", make([]byte, 32<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("filling the disk: %v", err)
		}
		_, _ = servingTerm.Device.Statfs() // The device notices before the group does.
		if err := servingTerm.Device.Throttle(t.Context(), false); errors.Is(err, store.ErrNoSpace) || servingTerm.Pass() {
			t.Errorf("a client can get %v", err)
		}
		s.awaitFinding(s.hosts[0], "full disk")
		must(t, s.hosts[1].g.Transfer(t.Context(), "mds1"))
		s.hosts[2].stop() // Each commit needs the full disk now.
		_, servingTerm = s.leader()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 200 {
			must(t, servingTerm.Device.WaitCommitted(ctx, s.publish(servingTerm, put("large", strings.Repeat("x", 20<<10)))))
		}
		s.hosts[0].crash()
		s.hosts[0].start()
		s.hosts[2].start()
		s.verify()
		if s.hosts[0].g.identity().ID != founderID {
			t.Error("its log has not survived")
		}
	})
}

func TestReplicaIsNotRebuiltOnTheDiskBelow(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.storeMarker()
		time.Sleep(3 * time.Second)
		h := s.hosts[1]
		must(t, os.Rename(h.o.Device.Dir, h.o.Device.Dir+".unmounted"))
		must(t, os.Mkdir(h.o.Device.Dir, 0o700))
		s.awaitFinding(h, "no longer mounted")
		must(t, os.Remove(h.o.Device.Dir)) // It is still empty.
		must(t, os.Rename(h.o.Device.Dir+".unmounted", h.o.Device.Dir))
		must(t, h.g.Restart(t.Context(), false))
		s.awaitHealthy()
	})
}

// TestEntriesThatTheTablesHaveAreNoLag: tables that were just opened pass over old entries, and are not behind meanwhile.
func TestEntriesThatTheTablesHaveAreNoLag(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		for i := range 10 {
			s.commit(mixed(i)...)
		}
		s.settle()
		leader, _ := s.leader()
		follower := s.hosts[(slices.Index(s.hosts, leader)+1)%3].g
		opened, n := &tables{o: follower.tables.o, dev: follower.tables.device()}, follower.node.Load()
		interrupted, cancel := context.WithCancel(t.Context())
		cancel()
		opened.catchUp(interrupted, n, n.view().state)
		if applied := opened.applied.Load(); applied != 0 {
			t.Errorf("tables that have all %d entries report %d", n.view().Index, applied)
		}
	})
}

func TestWrongClockIsOutvoted(t *testing.T) {
	const days = 8 * 24 * time.Hour
	for finding, skew := range map[string]time.Duration{"192h0m0s ahead": days, "192h0m0s behind": -days} {
		t.Run(finding, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				h := s.hosts[1]
				must(t, h.g.Transfer(t.Context(), h.o.Name))
				check := func(when string) {
					for _, at := range s.running() {
						if off := time.Since(at.g.Now()).Abs(); off > time.Second {
							t.Errorf("%s the time of %s is off by %v", when, at.o.Name, off)
						}
					}
				}
				h.skew.Store(int64(skew))
				check("at once")
				s.awaitFinding(h, finding)
				check("later")
				s.hosts[0].crash()
				h.stop()
				h.start()
				s.commit(mixed(1)...)
				check("with one clock against another")
				s.hosts[0].start()
				h.skew.Store(0)
				s.awaitHealthy()
			})
		})
	}
}
