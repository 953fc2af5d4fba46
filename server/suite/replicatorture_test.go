package suite

import (
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Environment:
//
//	STRAKE_SUITE_FAULTS  how many faults TestReplicaTorture makes (default 10, in a soak run 200)
//	STRAKE_SUITE_KINDS   their kinds, such as kill,freeze (default: all of replicaTorture.kinds)
//	STRAKE_SUITE_FILES   how many files BenchmarkReplicaJoin copies (default 5,000,000)

// replicaTorture is three replicas and a spare host, in network namespaces. Two clients carry the load; the third is there to die.
type replicaTorture struct {
	*replicaGroup
	load *torture
	rnd  *rand.Rand
	// brief says that the current fault ends after a random time, perhaps in mid-election. Otherwise it lasts until the load goes on.
	brief bool
}

func envCount(t testing.TB, name string, otherwise int) int {
	if os.Getenv(name) == "" {
		return otherwise
	}
	n, err := strconv.Atoi(os.Getenv(name))
	must(t, err)
	return n
}

func needNamespaces(t testing.TB) {
	needCluster(t)
	n, err := newNetwork(1, 1)
	if err != nil {
		t.Skipf("needs network namespaces: %v", err)
	}
	n.remove()
}

// TestReplicaTorture: whatever happens to a minority of the replicas, or to the power of all, applications see only a pause. The
// torture load's model holds, and the history that is recorded across each fault is linearizable.
func TestReplicaTorture(t *testing.T) {
	needNamespaces(t)
	s := seed(t)
	g := newReplicaGroup(t, layoutNetworks, 3, clusterOptions{clients: 3, disks: true, separate: true, spares: 3, env: []string{"STRAKE_WAKEUP_LATENCY=off"}})
	g.newHost()
	g.raisesNoAlarm(t)
	g.ctl(g.members[1], "set_param", "-P", "mdt.*.recovery_time_soft=12", "obdfilter.*.recovery_time_hard=5")
	load := &torture{cluster: g.cluster, t: t, at: g.at[:2]}
	load.prepare(s)
	r := &replicaTorture{replicaGroup: g, load: load, rnd: rand.New(rand.NewPCG(s, 1000))}
	stop := r.startLoad(size(150*time.Millisecond, 2*time.Millisecond))
	defer stop()
	r.inflictAll()
	if stop(); t.Failed() {
		return
	}
	load.verifyEverywhere("at the end")
	r.loseEverything("oss0", "oss1")
}

func (r *replicaTorture) startLoad(pause time.Duration) (stop func()) {
	over := make(chan struct{})
	for _, w := range r.load.workers {
		w.pause = pause
		r.load.wait.Go(func() {
			if err := w.run(over); err != nil {
				r.load.fail(err)
			}
		})
	}
	return sync.OnceFunc(func() { close(over); r.load.join() })
}

// inflictAll goes through the kinds in rounds. In the first round every fault hits the leader and forces a failover.
func (r *replicaTorture) inflictAll() {
	t, faults := r.t, r.kinds()
	kinds := slices.Sorted(maps.Keys(faults))
	if list := os.Getenv("STRAKE_SUITE_KINDS"); list != "" {
		kinds = strings.Split(list, ",")
	}
	longest := map[string]time.Duration{}
	leader := r.whole()
	for n := range envCount(t, "STRAKE_SUITE_FAULTS", size(10, 200)) {
		if n%len(kinds) == 0 {
			r.rnd.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		}
		kind, victim, later := kinds[n%len(kinds)], leader, n >= len(kinds)
		if faults[kind] == nil {
			t.Fatalf("STRAKE_SUITE_KINDS: no kind %q: %v", kind, slices.Sorted(maps.Keys(faults)))
		}
		if r.brief = later && r.rnd.IntN(3) == 0; later && r.rnd.IntN(5) == 0 {
			victim, r.brief = r.others(leader)[r.rnd.IntN(2)], true
		}
		t.Logf("%s fault %d: %s of %s (leader %s, brief %v)", time.Now().Format("15:04:05.000"), n+1, kind, victim.name, leader.name, r.brief)
		r.recordHistory(func() {
			r.load.progress(size[int64](3, 50))
			for _, w := range r.load.workers {
				w.slowest.Store(0)
			}
			faults[kind](victim)
			leader = r.whole()
			r.load.progress(2)
		})
		pause := r.load.slowest().Round(time.Millisecond)
		longest[kind] = max(longest[kind], pause)
		if t.Logf("paused for %v", pause); t.Failed() || r.load.failed.Load() {
			return
		}
	}
	ops, syncs := r.load.operations()
	t.Logf("%d operations, of them %d fsyncs; longest pauses: %v", ops, syncs, longest)
}

// recordHistory runs fault while both clients work on the same files, and checks that what they saw is linearizable.
func (r *replicaTorture) recordHistory(fault func()) {
	w := newWorld(r.t, &mounts{cluster: r.cluster, at: r.load.at}, true)
	w.limit, w.pause = tortureStall, size(120*time.Millisecond, 10*time.Millisecond)
	defer w.over.Store(true)
	var workers sync.WaitGroup
	for i, root := range w.roots {
		k := &worker{world: w, id: i, mount: i, root: root, rng: rand.New(rand.NewPCG(r.rnd.Uint64(), 0)), held: -1}
		workers.Go(func() { k.run(math.MaxInt) })
	}
	fault()
	w.over.Store(true)
	within(r.t, tortureStall, "the end of the history", func() error { workers.Wait(); return nil })
	w.verify()
}

// hold lets a fault of h last.
func (r *replicaTorture) hold(h *replicaHost) {
	if r.brief {
		time.Sleep(time.Duration(r.rnd.IntN(5000)) * time.Millisecond)
		return
	}
	r.load.progress(2)
	r.leader(h)
	r.load.progress(2)
}

// kinds returns, by name, the functions that make a fault happen to a replica and end it.
func (r *replicaTorture) kinds() map[string]func(*replicaHost) {
	t := r.t
	return map[string]func(*replicaHost){
		"kill":      func(h *replicaHost) { h.kill(t); r.hold(h); h.again(t) },
		"power":     func(h *replicaHost) { t.Log(r.powerCut(t, r.rnd, h.name)); r.hold(h); h.again(t) },
		"power-all": func(*replicaHost) { r.cycleAll() },
		"freeze": func(h *replicaHost) {
			h.signal(t, syscall.SIGSTOP)
			defer h.signal(t, syscall.SIGCONT)
			r.hold(h)
		},
		"cut": func(h *replicaHost) {
			connect := r.cutOff(t, h.name)
			r.hold(h)
			must(t, connect())
		},
		"one-way": r.partition,
		"wipe": func(h *replicaHost) {
			h.kill(t)
			if r.hold(h); r.rnd.IntN(2) == 0 {
				r.leader()
				r.join(h)
				return
			}
			must(t, os.Remove(filepath.Join(h.dir, "meta.db")))
			h.again(t)
		},
		"members": func(h *replicaHost) {
			r.join(r.hosts[slices.IndexFunc(r.hosts, func(h *replicaHost) bool { return h.cmd == nil })])
			r.expel(h)
		},
		"hand-over": func(h *replicaHost) {
			next := r.others(h)[r.rnd.IntN(2)]
			r.lead(next)
			r.load.progress(2)
			must(t, next.stop(syscall.SIGTERM, r.limit))
			r.hold(next)
			next.again(t)
		},
		"client": r.killWithClient,
	}
}

// cycleAll cuts the power of all replicas and of the nodes named, and starts them again.
func (r *replicaTorture) cycleAll(names ...string) {
	for _, h := range r.members {
		names = append(names, h.name)
	}
	r.t.Log(r.powerCut(r.t, r.rnd, names...))
	for _, name := range names {
		must(r.t, r.node(r.t, name).start())
	}
}

// partition drops what h sends on its connections to the other replicas, or what they send on theirs to h. Clients reach all of them.
func (r *replicaTorture) partition(h *replicaHost) {
	inbound := r.rnd.IntN(2) == 0
	r.t.Logf("inbound: %v", inbound)
	rules := func(verb string) {
		for _, other := range r.others(h) {
			from, to := h, other
			if inbound {
				from, to = other, h
			}
			host, port, _ := strings.Cut(to.address, ":")
			must(r.t, ip("-n", r.net.space(from.index), "rule", verb, "to", host, "ipproto", "tcp", "dport", port, "blackhole"))
		}
	}
	rules("add")
	r.hold(h)
	rules("del")
}

// killWithClient kills h and a client whose last changes nobody can replay. What that client has fsynced stays.
func (r *replicaTorture) killWithClient(h *replicaHost) {
	t, dirs := r.t, r.folders(r.t)
	synced := &work{dir: dirs[2]}
	must(t, synced.some(2))
	for name := range synced.files {
		must(t, fsyncPath(filepath.Join(synced.dir, name)))
	}
	must(t, os.Mkdir(filepath.Join(r.at[2], sharedName, filepath.Base(dirs[2])), 0o755))
	h.kill(t)
	r.killClient(t, 2)
	r.hold(h)
	h.again(t)
	within(t, tortureStall, "what the dead client had fsynced", func() error { return synced.there(dirs[0]) })
	r.startClient(t, 2)
}

// loseEverything kills the clients and cuts the power of all servers. What was fsynced must be there.
func (r *replicaTorture) loseEverything(servers ...string) {
	for _, w := range r.load.workers {
		must(r.t, w.release())
	}
	stop := r.startLoad(0)
	r.load.progress(50)
	stop()
	for i := range r.at {
		r.killClient(r.t, i)
	}
	r.cycleAll(servers...)
	r.whole()
	r.startClient(r.t, 0)
	checked := 0
	for i, w := range r.load.workers {
		_ = w.release() // of mounts that are gone
		n, err := w.verifySynced(r.at[0])
		if checked += n; err != nil {
			r.t.Errorf("after everything had lost its power: worker %d: %v\n%s", i, err, w.history())
		}
	}
	r.t.Logf("everything has lost its power; %d fsynced files are there", checked)
}
