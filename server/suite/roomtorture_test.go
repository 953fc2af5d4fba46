package suite

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"
)

// The pauses that a soak run allows. make test-full shares its processors with other tests, and allows tortureStall.
const (
	pauseLimit = 15 * time.Second
	// pauseLimitWithClient is for a client that dies with the leader, whose successor waits for it.
	pauseLimitWithClient = 45 * time.Second
)

// TestTorture: whatever one disk or host does, applications see a pause at most, and health names the faulty part and no other.
// A new feature joins this test, in machineRoom, its load or its kinds of faults.
func TestTorture(t *testing.T) {
	r := newMachineRoom(t, smallRoom, seed(t))
	r.tortureOneByOne(t, func(faultKind) bool { return true })
}

// TestTortureWithThreeMDTs is TestTorture with directories on all of them. A short run has only the faults of the further MDTs.
func TestTortureWithThreeMDTs(t *testing.T) {
	r := newMachineRoom(t, spreadRoom, seed(t))
	isLong := soak() || os.Getenv("STRAKE_SUITE_FAULTS") != ""
	r.tortureOneByOne(t, func(k faultKind) bool { return isLong || strings.HasSuffix(k.name, "-further") })
}

func (r *machineRoom) tortureOneByOne(t *testing.T, wanted func(faultKind) bool) {
	next := r.shuffledKinds(wanted)
	pauses, namings := map[string]time.Duration{}, map[string]time.Duration{}
	r.torture(envCount(t, "STRAKE_SUITE_FAULTS", size(4, 200)), func(before []roomFinding) {
		kind := next()
		pause, naming := r.inflictOne(kind, before)
		pauses[kind.name] = max(pauses[kind.name], pause)
		namings[kind.name] = max(namings[kind.name], naming)
	})
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		t.Logf("%-16s longest pause %-8v named after %v at most", name, pauses[name], namings[name])
	}
}

// TestTortureWithTwoFaults: while faults of two hosts overlap calls may wait, but bytes stay right, and all heals afterwards.
func TestTortureWithTwoFaults(t *testing.T) {
	r := newMachineRoom(t, smallRoom, seed(t))
	next := r.shuffledKinds(func(k faultKind) bool { return k.overlaps })
	r.torture(envCount(t, "STRAKE_SUITE_FAULTS", size(2, 60))/2, func([]roomFinding) {
		var faults []roomFault
		for _, h := range r.shuffledHosts()[:2] {
			kind := next()
			faults = append(faults, kind.begin(h))
			r.logFault(kind, faults[len(faults)-1])
			r.sleepUpTo(12 * time.Second)
		}
		r.rnd.Shuffle(2, func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for _, f := range faults {
			f.end()
			r.sleepUpTo(3 * time.Second)
		}
		for _, f := range faults {
			f.runRecovery()
		}
		r.load.goesOn()
	})
}

// shuffledKinds returns a function that goes through the wanted kinds in rounds, each in another order.
func (r *machineRoom) shuffledKinds(wanted func(faultKind) bool) (next func() faultKind) {
	chosen := strings.FieldsFunc(os.Getenv("STRAKE_SUITE_KINDS"), func(c rune) bool { return c == ',' })
	kinds := slices.DeleteFunc(r.kinds(), func(k faultKind) bool {
		return !wanted(k) || (len(chosen) > 0 && !slices.Contains(chosen, k.name))
	})
	if len(kinds) < len(chosen) {
		r.t.Fatalf("STRAKE_SUITE_KINDS: not all of %v are kinds of this test: see machineRoom.kinds", chosen)
	}
	var round []faultKind
	return func() faultKind {
		if len(round) == 0 {
			round = slices.Clone(kinds)
			r.rnd.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		kind := round[0]
		round = round[1:]
		return kind
	}
}

// shuffledHosts returns the hosts in random order, in which the leader is the first in two cases of three.
func (r *machineRoom) shuffledHosts() []*roomHost {
	hosts := slices.Clone(r.racks)
	r.rnd.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	if leader := r.leader(); r.rnd.IntN(2) == 0 {
		i := slices.IndexFunc(hosts, func(h *roomHost) bool { return h.replicaHost == leader })
		hosts[0], hosts[i] = hosts[i], hosts[0]
	}
	return hosts
}

func (r *machineRoom) sleepUpTo(d time.Duration) { time.Sleep(time.Duration(r.rnd.Int64N(int64(d)))) }

func (r *machineRoom) logFault(kind faultKind, f roomFault) {
	r.t.Logf("%s %s of %v", time.Now().Format("15:04:05.000"), kind.name, f.parts)
}

// torture calls inflict so many times under load, each time on a healthy cluster, and then checks all that is stored. In every third
// round the load has a rate limit.
func (r *machineRoom) torture(rounds int, inflict func(before []roomFinding)) {
	t := r.t
	// A page fault of the load that waits for the cluster holds a processor, and would stop this whole process at the next collection.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	collecting := debug.SetGCPercent(-1)
	defer debug.SetGCPercent(collecting)
	stopLoad, stopSnapshots := r.load.startAll(), r.snapshots.start()
	stop := func() {
		stopSnapshots()
		stopLoad()
	}
	defer stop()
	r.awaitRedundant()
	findings := r.awaitHealthy()
	for n := 1; n <= rounds && !r.load.failed.Load(); n++ {
		runtime.GC()
		t.Logf("round %d, in which %s leads", n, r.leader().name)
		limited := n%3 == 0
		if limited {
			r.ctl(r.leader(), "limit_add", "load", "--uid", "0", "--ops", "50", "--bandwidth", "2M")
		}
		r.load.recordHistory(r.rnd, func() {
			r.load.progress(size[int64](3, 20))
			r.awaitRedundant()
			inflict(findings)
			findings = r.awaitHealthy()
			r.awaitRedundant()
		})
		if limited {
			r.ctl(r.leader(), "limit_del", "load") // It fails if the fault has lost the limit.
		}
		must(t, r.load.verifyCopies())
		r.snapshots.verify(r.at[n%2], fmt.Sprint("after round ", n))
	}
	stop()
	debug.SetGCPercent(collecting) // After a long run, the checks read more bytes than the host has memory.
	ops, syncs := r.load.operations()
	t.Logf("%d operations, of them %d fsyncs", ops, syncs)
	if !r.load.failed.Load() {
		r.verifyStored()
	}
}

// inflictOne makes a fault happen and ends it. It returns the longest pause of an application, and how long health took to name the fault.
func (r *machineRoom) inflictOne(kind faultKind, before []roomFinding) (pause, naming time.Duration) {
	hosts := r.shuffledHosts()
	health := r.watchHealth(hosts[1])
	defer health.stop()
	f := kind.begin(hosts[0])
	began := time.Now()
	r.logFault(kind, f)
	if kind.overlaps && r.rnd.IntN(4) == 0 { // The fault ends early, perhaps in the middle of a failover.
		r.sleepUpTo(6 * time.Second)
	} else {
		r.load.goesOn()
		if !f.unnamed {
			naming = r.awaitNamed(health, f, began)
		}
	}
	if f.end != nil {
		f.end()
	}
	f.runRecovery()
	r.load.progress(2)
	r.awaitRedundant()
	r.checkBlame(health, f.parts, before)
	for _, part := range f.parts {
		r.faultEnded[part] = time.Now()
	}
	pause = r.load.takePause()
	r.t.Logf("paused for %v", pause)
	if limit := max(pauseLimit, f.pauseLimit); soak() && pause > limit {
		r.t.Errorf("%s: an application has paused for %v, and %v are allowed", kind.name, pause, limit)
	}
	return pause, naming
}

// verifyStored checks the files, their copies, the quota and the targets, and then what outlives the loss of all power.
func (r *machineRoom) verifyStored() {
	t := r.t
	r.load.verifyEverywhere("at the end")
	r.load.verifyCoded()
	r.load.volumes.finish()
	for _, w := range r.load.workers {
		must(t, w.release())
	}
	check := []string{r.toolBinary(t), "check", "--mount", r.mnt}
	if r.rolledBack {
		out, err := output("", append(check, "--repair")...)
		if err != nil && cmdStatus(err) != 2 {
			t.Fatalf("strake check --repair after a rollback: %v\n%s", err, out)
		}
		must(t, os.RemoveAll(filepath.Join(r.mnt, "lost+found"))) // with the objects of files that were removed
		r.load.verifyEverywhere("after the repair")
	}
	run(t, "", check...)
	r.snapshots.finish()
	run(t, "", check...)
	var hosts []string
	for _, h := range r.allHosts() {
		hosts = append(hosts, h.name)
	}
	if out := r.mustLctl(t, hosts, "quota", "check"); strings.Count(out, "no drift") != 1+len(r.mdts)+roomOSTsPerHost*len(r.servers) {
		t.Errorf("a count of all files:\n%s", out)
	}
	r.ctl(r.leader(), "snapshot_create", "-n", "last")
	r.snapshots.kept.add(t, r.mnt, "last")
	r.loseEverything()
	awaitHealed(t, r.mnt, r.status, true)
	verifyTree(t, r.cluster, r.mnt)
	r.snapshots.verify(r.mnt, "after the loss of all power")
	r.client(t, 0).terminate(t)
	for _, m := range r.mdts {
		must(t, poll(r.limit, m.stopAndCompare))
	}
	for _, h := range r.servers { // stopAndCompare starts the replicas without their OSTs.
		h.terminate(t)
	}
	must(t, poll(r.limit, r.stopAndCompare))
}

// loseEverything kills the clients and cuts the power of all hosts. What was fsynced must be there.
func (r *machineRoom) loseEverything() {
	t := r.t
	r.ctl(r.members[0], "set_param", "-P", "mdt.*.recovery_time_soft=5", "obdfilter.*.recovery_time_soft=5") // No client will return.
	stop := r.load.start(0)
	r.load.progress(50)
	stop()
	for i := range r.at {
		r.killClient(t, i)
	}
	r.cutPower(r.allHosts()...).end()
	r.whole()
	r.startClient(t, 0)
	checked := 0
	for i, w := range r.load.workers {
		_ = w.release() // of mounts that are gone
		n, err := w.verifySynced(r.mnt)
		checked += n
		if err != nil {
			t.Errorf("after everything had lost its power: worker %d: %v\n%s", i, err, w.history())
		}
	}
	t.Logf("everything has lost its power; %d fsynced files are there", checked)
}
