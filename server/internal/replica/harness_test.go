package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/storetest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func soak() bool { return os.Getenv("STRAKE_SOAK") != "" }

// firstSeed fixes the faults of a run. The order of goroutines is still the scheduler's.
func firstSeed() uint64 {
	if seed, err := strconv.ParseUint(os.Getenv("STRAKE_SEED"), 10, 64); err == nil {
		return seed
	}
	return uint64(rand.Uint32())
}

// sim is a group with real files on a simulated network, and a model of its tables. It checks the package's invariants as they run.
type sim struct {
	t     testing.TB
	dir   string
	began time.Time
	net   network
	hosts []*host

	mu           sync.Mutex
	servingTerms []*ServingTerm
	inherited    []store.Transno // the last transno that each serving term began with
	history      []transaction   // what the newest serving term must have
	given        map[store.Transno]bool
	committed    store.Transno
}

type transaction struct {
	transno store.Transno
	steps   []store.Step
}

// host is a replica's machine. It implements Service.
type host struct {
	s       *sim
	o       Options
	g       *Group // nil while it is down
	alone   *boltdev.Device
	removed atomic.Bool
	disk    simDisk
	skew    atomic.Int64
}

func newSim(t testing.TB, seed uint64) *sim {
	t.Logf("STRAKE_SEED=%d", seed)
	ctx, cancel := context.WithCancel(context.Background())
	s := &sim{t: t, dir: t.TempDir(), began: time.Now(), given: map[store.Transno]bool{}, net: network{ctx: ctx, random: rand.New(rand.NewPCG(seed, 1)),
		listeners: map[string]*Group{}, cuts: map[[2]string]bool{}, ends: map[net.Conn][2]string{}}}
	t.Cleanup(func() {
		for _, h := range s.hosts {
			h.disk.repair()
			h.crash()
		}
		cancel()
		s.net.wait.Wait()
	})
	return s
}

// simulate runs a test on a fake clock, with a group that has grown from an MDS in use.
func simulate(t *testing.T, size int, seed uint64, test func(*testing.T, *sim)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, seed)
		s.grow(size, func(*host) {})
		test(t, s)
	})
}

// grow makes a group of hosts that configure has changed.
func (s *sim) grow(size int, configure func(*host)) {
	for i := range size {
		h := s.newHost()
		configure(h)
		if i == 0 {
			h.alone = h.openDevice()
			s.history = []transaction{publish(h.alone, put("founder", "published and not committed"))}
		}
		h.start()
	}
	s.settle()
}

func withThree(t *testing.T, test func(*testing.T, *sim)) { simulate(t, 3, firstSeed(), test) }

func (s *sim) newHost() *host {
	h, name := &host{s: s}, fmt.Sprint("mds", len(s.hosts))
	h.o = Options{
		Device: boltdev.Options{Dir: filepath.Join(s.dir, name), Specs: storetest.Specs(), Reserve: 1 << 20,
			Label: store.Label{FSName: "strake", Kind: store.KindMDT, UUID: "group", FSKey: []byte("key")}},
		Name: name, Addresses: []string{name}, Service: h, Log: slog.New(slog.NewTextHandler(s.t.Output(), nil)).With("at", name),
		Dial:         func(_ context.Context, to string) (net.Conn, error) { return s.net.dial(name, to) },
		segmentBytes: 8 << 10, Uptime: func() bootTime { return time.Hour + time.Since(s.began) }, deliver: s.net.deliver,
		probe: h.disk.write, beforeWrite: h.disk.write, skew: func() time.Duration { return time.Duration(h.skew.Load()) },
	}
	h.o.Device.Fault = h.disk.commit
	s.hosts = append(s.hosts, h)
	return h
}

func (h *host) openDevice() *boltdev.Device {
	dev, err := boltdev.Open(h.o.Device)
	must(h.s.t, err)
	return dev
}

func (h *host) listen() {
	g, err := Open(h.o)
	must(h.s.t, err)
	h.g = g
	h.s.net.with(func() { h.s.net.listeners[h.o.Addresses[0]] = g })
}

// start starts a host that is down. With an empty directory it joins.
func (h *host) start() {
	if h.g != nil {
		return
	}
	h.o.Seeds = nil
	for _, other := range h.s.running() {
		h.o.Seeds = append(h.o.Seeds, other.o.Addresses[0])
	}
	if h.listen(); !h.g.Replicated() && len(h.s.hosts) > 1 {
		ctx, cancel := context.WithTimeout(h.s.net.ctx, 5*time.Minute)
		defer cancel()
		must(h.s.t, h.g.Join(ctx, h.o.Name, true))
	}
	must(h.s.t, h.g.Start())
}

func (h *host) stop() {
	if h.g != nil {
		must(h.s.t, h.g.Close())
		h.s.net.with(func() { delete(h.s.net.listeners, h.o.Addresses[0]) })
		h.g = nil
	}
}

// crash loses what the host has in memory: entries that wait for the disk, and the overlay.
func (h *host) crash() {
	if h.g == nil {
		return
	}
	if dev := h.g.Device(); dev != nil {
		dev.Abandon()
	}
	if n := h.g.node.Load(); n != nil {
		n.close()
	}
	h.stop()
}

func (h *host) isolate() {
	for _, other := range h.s.hosts {
		h.s.net.cut(h.o.Name, other.o.Name)
		h.s.net.cut(other.o.Name, h.o.Name)
	}
}

func (h *host) Start(t *ServingTerm) error {
	s, last := h.s, t.Device.Last()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, old := range s.servingTerms {
		if old.l.leased() && old.Pass() {
			s.t.Errorf("%s begins a term while member %d passes its gate", h.o.Name, old.n.id)
		}
		if old.Device.Starts() >= t.Device.Starts() {
			s.t.Errorf("start count %d follows %d", t.Device.Starts(), old.Device.Starts())
		}
	}
	if last < s.committed && t.LostSince.IsZero() {
		s.t.Errorf("%s begins at transno %#x, and %#x was committed", h.o.Name, last, s.committed)
	}
	s.history = slices.DeleteFunc(s.history, func(tx transaction) bool { return tx.transno > last })
	s.servingTerms, s.inherited = append(s.servingTerms, t), append(s.inherited, last)
	next := len(s.servingTerms)
	t.Device.OnCommitted(func(n store.Transno) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.committed = max(s.committed, n); next < len(s.servingTerms) && n > s.inherited[next] {
			s.t.Errorf("%s commits transno %#x, which its successor lacks", h.o.Name, n)
		}
	})
	return nil
}

func (h *host) Stop() {}

func (h *host) Changed([]string) {}

func (h *host) Foundation(context.Context) (Foundation, error) {
	return Foundation{Device: h.alone, Secret: []byte("secret")}, nil
}

func (h *host) Failed(err error) {
	if errors.Is(err, ErrRemoved) {
		h.removed.Store(true)
	} else if !errors.Is(err, context.Canceled) && !strings.Contains(err.Error(), supersededReason) { // A crash cancels.
		h.s.t.Errorf("%s has failed: %v", h.o.Name, err)
	}
}

func (s *sim) running() []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h.g == nil })
}

func (s *sim) await(what string, reached func() bool) {
	s.t.Helper()
	for end := time.Now().Add(2 * time.Minute); !reached(); time.Sleep(defaultTick / 2) {
		if time.Now().After(end) {
			for _, h := range s.running() {
				s.t.Logf("%s: %+v", h.o.Name, h.g.Status().Replicas)
			}
			s.t.Fatalf("waited in vain for %s", what)
		}
	}
}

// leader waits for a serving term that has its lease.
func (s *sim) leader() (h *host, t *ServingTerm) {
	s.t.Helper()
	s.await("a leader", func() bool {
		for _, h = range s.running() {
			if t = h.g.servingTerm.Load(); t != nil && t.l.leased() && t.Pass() {
				return true
			}
		}
		return false
	})
	return h, t
}

// settle waits until the hosts that run are the group's voters, and have sound tables.
func (s *sim) settle() {
	s.t.Helper()
	s.await("a sound group", func() bool {
		_, t := s.leader()
		n, sound := t.n, false
		n.step(func() {
			sound = len(n.state.Members) == len(s.running()) && n.state.find(func(m member) bool { return !m.Voter || m.ID != n.id && !n.soundLocked(m) }).ID == 0
		})
		return sound &&
			!slices.ContainsFunc(s.running(), func(h *host) bool { r := h.g.tables.health(); return r.Unusable || r.Rebuild != "" })
	})
}

func put(key, value string) store.Step {
	return store.Step{Kind: store.Put, Table: storetest.Plain, Key: []byte(key), Value: []byte(value)}
}

// publish returns transno 0 if the device has stopped.
func publish(dev *boltdev.Device, steps ...store.Step) transaction {
	tx := dev.Begin(env.New())
	tx.Steps = append(tx.Steps, steps...)
	n, _ := dev.Publish(tx)
	return transaction{n, steps}
}

// publish also enters the transaction into the model.
func (s *sim) publish(t *ServingTerm, steps ...store.Step) store.Transno {
	s.mu.Lock()
	defer s.mu.Unlock()
	tx := publish(t.Device, steps...)
	if tx.transno == 0 {
		return 0
	}
	if s.given[tx.transno] {
		s.t.Errorf("transno %#x is given twice", tx.transno)
	}
	if s.given[tx.transno] = true; t == s.servingTerms[len(s.servingTerms)-1] {
		s.history = append(s.history, tx)
	}
	return tx.transno
}

func (s *sim) commit(steps ...store.Step) store.Transno {
	s.t.Helper()
	_, t := s.leader()
	n := s.publish(t, steps...)
	must(s.t, t.Device.WaitCommitted(s.net.ctx, n))
	return n
}

// mixed is the ith transaction of a load. Its deltas show if it is lost, applied twice or out of order.
func mixed(i int) []store.Step {
	return []store.Step{
		put(fmt.Sprint("k", i%97), fmt.Sprint(i)),
		{Kind: store.Delete, Table: storetest.Plain, Key: fmt.Append(nil, "k", i*7%97)},
		{Kind: store.Delta, Table: storetest.Sums, Key: []byte("count"), Value: storetest.Number(1)},
		{Kind: store.Delta, Table: storetest.Sums, Key: []byte("comes and goes"), Value: storetest.Number(int64(i%2*2 - 1))},
		{Kind: store.Delta, Table: storetest.Tails, Key: fmt.Append(nil, i%31), Value: []byte{byte(i)}},
	}
}

// load writes in every serving term that has not noticed its end, until stop is called.
func (s *sim) load() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wait sync.WaitGroup
	wait.Go(func() {
		for i := 0; sleep(ctx, defaultTick); i++ {
			s.mu.Lock()
			servingTerms := s.servingTerms
			s.mu.Unlock()
			for k, t := range servingTerms {
				if k < len(servingTerms)-1 && t.l.leased() && t.Pass() {
					s.t.Errorf("member %d passes its gate after a later term has begun", t.n.id)
				}
				if t.ctx.Err() == nil && s.publish(t, mixed(i)...) != 0 && i%3 == 0 {
					t.Device.Hasten(t.Device.Last())
				}
			}
		}
	})
	return func() { cancel(); wait.Wait() }
}

func (s *sim) model(table store.Table) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	records, merger := map[string]string{}, storetest.Specs()[table].Merger
	for _, tx := range s.history {
		for _, step := range tx.steps {
			if step.Table != table {
				continue
			}
			key, value := string(step.Key), step.Value
			if step.Kind == store.Delta {
				value = merger.Apply(nil, append([]byte(nil), records[key]...), value)
			}
			if records[key] = string(value); len(value) == 0 {
				delete(records, key)
			}
		}
	}
	return records
}

// verify compares the database of every host that runs with the model.
func (s *sim) verify() {
	s.t.Helper()
	s.settle()
	last := s.commit(mixed(0)...)
	s.await("the last commit on all replicas", func() bool {
		return !slices.ContainsFunc(s.running(), func(h *host) bool { dev := h.g.Device(); return dev == nil || dev.Committed() < last })
	})
	s.settle()
	for _, h := range s.running() {
		for table := range store.Table(len(storetest.Specs())) {
			want := s.model(table)
			must(s.t, h.g.Device().Snapshot(func(v store.View) error {
				return v.Scan(table, nil, func(key, value []byte) bool {
					if w, ok := want[string(key)]; !ok || w != string(value) {
						s.t.Errorf("%s, table %d: %q is %.40q, want %.40q", h.o.Name, table, key, value, w)
					}
					delete(want, string(key))
					return true
				})
			}))
			if len(want) > 0 {
				s.t.Errorf("%s, table %d: %d records are missing", h.o.Name, table, len(want))
			}
		}
	}
}
