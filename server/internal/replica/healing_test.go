package replica

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/raftlog"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/storetest"
)

const marker = "a value that is easy to find in a file"

func (h *host) path(name string) string { return filepath.Join(h.o.Device.Dir, name) }

// storeMarker puts the marker into every log and database.
func (s *sim) storeMarker() {
	// A tiny table would lie in the catalog, which the device has in memory.
	s.commit(store.Step{Kind: store.Put, Table: storetest.Tails, Key: []byte("padding"), Value: make([]byte, 2000)})
	s.commit(store.Step{Kind: store.Put, Table: storetest.Tails, Key: []byte("marked"), Value: []byte(marker)})
	s.verify()
}

// flip changes a bit of each copy of the marker in the first MiB of the files that match.
func (h *host) flip(pattern string) {
	paths, err := filepath.Glob(h.path(pattern))
	must(h.s.t, err)
	flipped := false
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		must(h.s.t, err)
		b := make([]byte, 1<<20)
		n, _ := f.ReadAt(b, 0)
		for at := bytes.Index(b[:n], []byte(marker)); at >= 0; at = bytes.Index(b[:n], []byte(marker)) {
			b[at], flipped = b[at]^1, true
			_, err = f.WriteAt(b[at:at+1], int64(at))
			must(h.s.t, err)
		}
		must(h.s.t, f.Close())
	}
	if !flipped {
		h.s.t.Fatalf("no marker in %s", pattern)
	}
}

func (h *host) setRaftTerm(term uint64) {
	log, err := raftlog.Open(h.path(DirName))
	must(h.s.t, err)
	must(h.s.t, errors.Join(log.Save(&pb.HardState{Term: &term, Commit: log.HardState().Commit}, nil), log.Close()))
}

// diverge changes the marker in a host's database, with good checksums and the same transno.
func (h *host) diverge() {
	h.stop()
	dev := h.openDevice()
	r, err := boltdev.NewReceiver(h.o.Device)
	must(h.s.t, err)
	for _, table := range h.o.tableNames() {
		slice, err := dev.ReadSlice(table, nil, nil)
		slice.Records = bytes.ReplaceAll(slice.Records, []byte(marker), []byte(strings.ToUpper(marker)))
		must(h.s.t, errors.Join(err, r.AddSlice(slice)))
	}
	label := dev.Label()
	must(h.s.t, errors.Join(dev.Close(), r.Install(label), r.Close()))
	h.start()
	h.s.settle()
}

// compare runs one pass of Compare, and leaves time for what that orders.
func (s *sim) compare() {
	s.t.Helper()
	_, term := s.leader()
	for cursor := []byte{}; cursor != nil; {
		var err error
		cursor, _, err = term.Compare(s.net.ctx, cursor)
		must(s.t, err)
	}
	time.Sleep(3 * defaultTick)
}

// watchDatabases returns a function that names the hosts whose database has been replaced since.
func (s *sim) watchDatabases() func() string {
	for _, h := range s.hosts {
		must(s.t, os.Link(h.path("meta.db"), h.o.Device.Dir+".db"))
	}
	return func() (names string) {
		for _, h := range s.hosts {
			old, err := os.Stat(h.o.Device.Dir + ".db")
			now, bad := os.Stat(h.path("meta.db"))
			if must(s.t, errors.Join(err, bad)); !os.SameFile(old, now) {
				names += h.o.Name
			}
		}
		return names
	}
}

func TestOnlyMemberWithoutItsDatabaseGoesOffline(t *testing.T) {
	simulate(t, 2, firstSeed(), func(t *testing.T, s *sim) {
		h := s.hosts[0]
		must(t, h.g.Remove(t.Context(), s.hosts[1].o.Name))
		must(t, os.Remove(h.path("meta.db")))
		s.await("the replica to go offline", func() bool { return isDiskError(h.g.Offline()) })
	})
}

func TestFollowerHeals(t *testing.T) {
	for _, c := range []struct {
		name      string
		newNumber bool
		harm      func(*testing.T, *sim, *host)
	}{
		{"database deleted", false, func(t *testing.T, _ *sim, h *host) {
			h.crash()
			must(t, os.Remove(h.path("meta.db")))
		}},
		{"database deleted while it runs", false, func(t *testing.T, _ *sim, h *host) {
			must(t, os.Remove(h.path("meta.db")))
			time.Sleep(3 * time.Second)
		}},
		{"log deleted while it runs", true, func(t *testing.T, _ *sim, h *host) {
			must(t, os.RemoveAll(h.path(DirName)))
			time.Sleep(3 * time.Second)
		}},
		{"database replaced while it runs", false, func(t *testing.T, s *sim, h *host) {
			must(t, os.Rename(filepath.Join(h.snapshot(), "meta.db"), h.path("meta.db")))
			dev := h.g.Device()
			s.await("other tables", func() bool { return h.g.Device() != dev })
		}},
		{"log replaced while it runs", true, func(t *testing.T, _ *sim, h *host) {
			old := h.snapshot()
			must(t, os.RemoveAll(h.path(DirName)))
			must(t, os.Rename(filepath.Join(old, DirName), h.path(DirName)))
			time.Sleep(3 * time.Second)
		}},
		{"directory emptied while it runs", true, func(t *testing.T, _ *sim, h *host) {
			paths, err := filepath.Glob(h.path("*"))
			must(t, err)
			for _, path := range paths {
				must(t, os.RemoveAll(path))
			}
			time.Sleep(3 * time.Second)
		}},
		{"database flipped", false, func(_ *testing.T, s *sim, h *host) {
			h.flip("meta.db")
			s.compare()
		}},
		{"database differs", false, func(_ *testing.T, s *sim, h *host) {
			h.diverge()
			s.compare()
		}},
		{"log flipped", true, func(_ *testing.T, _ *sim, h *host) {
			h.crash()
			h.flip("replica/*.log")
		}},
		{"log rolled back", true, func(t *testing.T, s *sim, h *host) {
			h.stop()
			old := filepath.Join(s.dir, "old")
			must(t, os.CopyFS(old, os.DirFS(h.path(DirName))))
			h.start()
			s.verify()
			h.stop()
			must(t, errors.Join(os.RemoveAll(h.path(DirName)), os.Rename(old, h.path(DirName))))
		}},
		{"away for longer than the log reaches", false, func(_ *testing.T, s *sim, h *host) {
			h.crash()
			_, term := s.leader()
			_, last := term.n.log.Bounds()
			s.await("the log to be trimmed", func() bool {
				s.commit(put("large", strings.Repeat("x", 32<<10)))
				base, _ := term.n.log.Bounds()
				return base > last
			})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				s.storeMarker()
				h, replaced := s.hosts[1], s.watchDatabases()
				id := h.g.identity().ID
				c.harm(t, s, h)
				h.start()
				s.verify()
				if now := h.g.identity().ID; (now != id) != c.newNumber || replaced() != "mds1" || len(s.servingTerms) != 1 {
					t.Errorf("member %d is now %d; rebuilt: %q; %d tenures", id, now, replaced(), len(s.servingTerms))
				}
			})
		})
	}
}

func TestDamagedLeaderStepsDown(t *testing.T) {
	key := []byte("marked")
	for name, meet := range map[string]func(*sim, *ServingTerm) error{
		"get": func(_ *sim, t *ServingTerm) error {
			_, err := t.Device.Get(env.New(), storetest.Tails, key)
			return err
		},
		"known damage": func(_ *sim, t *ServingTerm) (err error) {
			synctest.Wait()
			for _, stopping := range []bool{true, false} { // The first read finds no successor.
				t.n.step(func() {
					for _, p := range t.n.peers {
						p.report.Stopping = stopping
					}
				})
				_, err = t.Device.Get(env.New(), storetest.Tails, key)
			}
			return err
		},
		"scan": func(_ *sim, t *ServingTerm) error {
			return t.Device.Scan(env.New(), storetest.Tails, nil, nil, func(_, _ []byte) bool { return true })
		},
		"delta": func(s *sim, t *ServingTerm) error {
			return t.Device.WaitCommitted(s.net.ctx, s.publish(t, store.Step{Kind: store.Delta, Table: storetest.Tails, Key: key, Value: key}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				s.storeMarker()
				h, term := s.leader()
				h.flip("meta.db")
				if err := meet(s, term); err == nil || term.Pass() {
					t.Errorf("the gate lets this result pass: %v", err)
				}
				if next, _ := s.leader(); next == h {
					t.Error("the damaged replica leads again")
				}
				s.verify()
			})
		})
	}
}

func TestCompareRebuildsADifferingLeader(t *testing.T) {
	withThree(t, func(t *testing.T, s *sim) {
		s.storeMarker()
		s.hosts[1].diverge()
		must(t, s.hosts[1].g.Transfer(t.Context(), "mds1"))
		time.Sleep(time.Second) // The former leader reports that it follows.
		replaced := s.watchDatabases()
		s.compare()
		if s.verify(); replaced() != "mds1" {
			t.Errorf("rebuilt: %q", replaced())
		}
	})
}

// TestCopyAndCompareUnderLoad has slices of different moments: a commit is stored before each slice is requested.
func TestCopyAndCompareUnderLoad(t *testing.T) {
	simulate(t, 2, firstSeed(), func(t *testing.T, s *sim) {
		for i := range 40 { // more than one slice
			s.publish(s.servingTerms[0], put(fmt.Sprint("k", i*2, "-large"), strings.Repeat("x", 32<<10)))
		}
		s.verify()
		var slices atomic.Int64
		s.net.with(func() {
			s.net.beforeSlice = func() {
				n := s.commit(mixed(int(slices.Add(1)))...)
				for _, h := range s.hosts[:2] {
					if dev, err := h.g.AwaitApplied(t.Context(), n); err != nil || dev.WaitStored(t.Context(), n) != nil {
						t.Errorf("%s has not stored %#x: %v", h.o.Name, n, err)
					}
				}
			}
		})
		s.newHost().start()
		s.verify()
		copied, replaced := slices.Load(), s.watchDatabases()
		s.compare()
		if s.verify(); replaced() != "" || copied < 4 || slices.Load() < 3*copied {
			t.Errorf("%d slices copied, %d compared; false alarms: %q", copied, slices.Load()-copied, replaced())
		}
	})
}

func TestForce(t *testing.T) {
	for name, damaged := range map[string]bool{"sound log": false, "damaged log": true} {
		t.Run(name, func(t *testing.T) {
			withThree(t, func(t *testing.T, s *sim) {
				s.storeMarker()
				h, lost := s.hosts[2], s.hosts[:2]
				if err := h.g.Force(t.Context()); status.Of(err) != status.Busy {
					t.Fatalf("a force beside a majority: %v", err)
				}
				logged := s.commit(mixed(1)...)
				synctest.Wait()
				h.crash()
				must(t, lost[0].g.Transfer(t.Context(), "mds1")) // a start that the survivor never hears of
				s.commit(mixed(2)...)
				lost[0].crash()
				lost[1].crash()
				if damaged {
					h.flip("replica/*.log")
				}
				h.start()
				time.Sleep(time.Second)
				must(t, h.g.Force(t.Context()))
				if _, term := s.leader(); term.LostSince.IsZero() || term.Device.Last() != logged {
					t.Errorf("lost since %v, with transno %#x, want %#x", term.LostSince, term.Device.Last(), logged)
				}
				for _, old := range lost {
					old.start()
					s.await("a lost replica to be turned away", old.removed.Load)
					old.stop()
					if _, err := Open(old.o); !errors.Is(err, ErrRemoved) {
						t.Errorf("its next start: %v", err)
					}
				}
				s.newHost().start()
				s.verify()
			})
		})
	}
}
