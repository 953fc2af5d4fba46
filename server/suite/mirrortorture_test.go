package suite

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/redundancy"
)

// mirrorTorture is three replicas and three OSSs in network namespaces, with two copies of every file. Two clients carry the torture load
// and fsx; the third is there to die. STRAKE_SUITE_FAULTS and STRAKE_SUITE_KINDS apply as to TestReplicaTorture.
type mirrorTorture struct {
	*replicaTorture
	servers []*node
	// lasting are files whose names stay: those of fsx, and the last one, which is never written and holds cold.
	lasting []string
	cold    []byte
}

// TestMirrorTorture: with one failure at a time applications see only a pause, histories are linearizable, and the copies end up equal.
func TestMirrorTorture(t *testing.T) {
	needNamespaces(t)
	s := seed(t)
	g := newReplicaGroup(t, layoutNetworks, 3, clusterOptions{clients: 3, disks: true, separate: true, spares: 3, env: []string{"STRAKE_WAKEUP_LATENCY=off"},
		extra: map[string]string{"mds": "--copies 2", "oss0": "--failure-domain a", "oss1": "--failure-domain b", "oss2": "--failure-domain c"}})
	load := &torture{cluster: g.cluster, t: t, at: g.at[:2]}
	r := &mirrorTorture{replicaTorture: &replicaTorture{replicaGroup: g, load: load, rnd: rand.New(rand.NewPCG(s, 1000))}}
	r.servers = []*node{g.node(t, "oss0"), g.node(t, "oss1"), r.addOSS()}
	g.ctl(g.members[0], "set_param", "-P", "mdt.*.recovery_time_soft=12", "obdfilter.*.recovery_time_soft=12")
	load.prepare(s)
	stopFsx := r.startFsx(s)
	defer stopFsx()
	stop := r.startLoad(size(200*time.Millisecond, 5*time.Millisecond))
	defer stop()
	r.inflictAll()
	stopFsx()
	if stop(); t.Failed() {
		return
	}
	load.verifyEverywhere("at the end")
	r.loseEverything("oss0", "oss1", "oss2")
	awaitHealed(t, r.at[0], r.status, true)
	verifyTree(t, r.cluster, r.at[0])
}

func (r *mirrorTorture) addOSS() *node {
	dir, err := r.dataFolder("oss2-0", "ost2", r.opts)
	must(r.t, err)
	listen := fmt.Sprintf("%s.%d:9880", r.net.nets[0], len(r.nodes)+1)
	r.add("oss2", "", r.opts, []string{r.toolBinary(r.t), "--role=oss", "--mgs", r.mgs, "--listen", listen, "--http", "none", "--data", dir, "--insecure"}, dir)
	n := r.node(r.t, "oss2")
	n.again(r.t)
	return n
}

// startFsx exercises a plain and a progressive file from two mounts in turn.
func (r *mirrorTorture) startFsx(seed uint64) (stop func()) {
	var over atomic.Bool
	var running sync.WaitGroup
	r.lasting, r.cold = []string{"fsx-striped", "fsx-default", "cold"}, make([]byte, 2<<20)
	rand.NewChaCha8([32]byte{}).Read(r.cold)
	r.setstripe(r.t, filepath.Join(r.at[0], "fsx-striped"), 2, "64K")
	r.setstripe(r.t, filepath.Join(r.at[0], "cold"), 3, "64K")
	must(r.t, os.WriteFile(filepath.Join(r.at[0], "cold"), r.cold, 0o644))
	for i, name := range r.lasting[:2] {
		x := newExerciser(r.t, filepath.Join(r.at[0], name), seed+uint64(i))
		x.sync, x.failovers = true, true
		running.Go(func() {
			defer x.close()
			var err error
			for err == nil && !over.Load() {
				x.path = filepath.Join(r.at[x.rng.IntN(2)], name) // for appends, and from the next open on
				err = x.step()
				time.Sleep(size(100*time.Millisecond, 5*time.Millisecond))
			}
			if err = cmp.Or(err, x.verify()); err != nil {
				r.load.fail(fmt.Errorf("%s: %w\n%s", name, err, strings.Join(x.trace, "\n")))
			}
		})
	}
	return func() {
		over.Store(true)
		within(r.t, tortureStall, "the end of fsx", func() error { running.Wait(); return nil })
	}
}

func (r *mirrorTorture) inflictAll() {
	t, faults := r.t, r.kinds()
	kinds := slices.Sorted(maps.Keys(faults))
	if list := os.Getenv("STRAKE_SUITE_KINDS"); list != "" {
		kinds = strings.Split(list, ",")
	}
	longest := map[string]time.Duration{}
	for n := range envCount(t, "STRAKE_SUITE_FAULTS", size(10, 200)) {
		if n%len(kinds) == 0 {
			r.rnd.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		}
		r.rnd.Shuffle(len(r.servers), func(i, j int) { r.servers[i], r.servers[j] = r.servers[j], r.servers[i] })
		kind := kinds[n%len(kinds)]
		r.brief = n >= len(kinds) && r.rnd.IntN(3) == 0
		t.Logf("%s fault %d: %s of %s (brief %v)", time.Now().Format("15:04:05.000"), n+1, kind, r.servers[0].name, r.brief)
		r.recordHistory(func() {
			r.load.progress(size[int64](3, 30))
			awaitHealed(t, r.at[0], r.status, false)
			for _, w := range r.load.workers {
				w.slowest.Store(0)
			}
			faults[kind](r.servers[0])
			r.load.progress(2)
			awaitHealed(t, r.at[0], r.status, false)
		})
		longest[kind] = max(longest[kind], r.load.slowest().Round(time.Millisecond))
		if must(t, r.verifyLasting()); t.Failed() || r.load.failed.Load() {
			return
		}
	}
	ops, syncs := r.load.operations()
	t.Logf("%d operations, of them %d fsyncs; longest pauses: %v", ops, syncs, longest)
}

// kinds returns, by name, the functions that make a fault happen to an OSS and end it.
func (r *mirrorTorture) kinds() map[string]func(*node) {
	t := r.t
	return map[string]func(*node){
		"kill":  func(n *node) { n.kill(t); r.hold(); n.again(t) },
		"power": func(n *node) { t.Log(r.powerCut(t, r.rnd, n.name)); r.hold(); n.again(t) },
		"freeze": func(n *node) {
			n.signal(t, syscall.SIGSTOP)
			defer n.signal(t, syscall.SIGCONT)
			r.hold()
		},
		"cut": func(n *node) {
			connect := r.cutOff(t, n.name)
			r.hold()
			must(t, connect())
		},
		"wipe":     func(n *node) { r.wipe(n, false) },
		"failover": func(n *node) { r.wipe(n, true) },
		"flip":     r.flipBits,
		"opposite": func(*node) {
			both := func(verb string) string {
				return r.blackhole(verb, r.client(t, 0), r.servers[0]) + r.blackhole(verb, r.client(t, 1), r.servers[1])
			}
			// Both ask to give up a copy. One has to wait, and after lock_timeout would be evicted. A shell ends the cut, because this
			// process stands still while a page fault waits for it.
			shell(t, "", both("add")+"sleep 7\n"+both("del"))
		},
		"client": r.killWriter,
	}
}

// hold lets a fault last until reads and writes have gone on without the OSS.
func (r *mirrorTorture) hold() {
	if r.brief {
		time.Sleep(time.Duration(r.rnd.IntN(6000)) * time.Millisecond)
		return
	}
	r.readCold()
	r.load.progress(size[int64](10, 50))
}

// readPastCache reads a file from the OSTs.
func readPastCache(t testing.TB, path string) (b []byte) {
	within(t, tortureStall, "reading "+path, func() error {
		f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		b, err = io.ReadAll(bufio.NewReaderSize(f, 1<<20))
		return err
	})
	return b
}

func (r *mirrorTorture) readCold() {
	for _, at := range r.load.at {
		must(r.t, differ(readPastCache(r.t, filepath.Join(at, "cold")), r.cold, 0))
	}
}

func (r *mirrorTorture) status() redundancy.Status { return r.rebuildStatus(r.t, r.leader().node) }

// rebuildStatus is that of the MDT in a process, zero if it has none. It asks through lctl: a page fault of the load that waits for an OST
// stops the whole test process at its next garbage collection, and a deadline in this process would then blame the MDS.
func (c *cluster) rebuildStatus(t testing.TB, n *node) (s redundancy.Status) {
	out, err := c.lctlOf(t, []string{n.name}, "get_param", "-n", "lod.*.rebuild_status")
	if err == nil {
		must(t, json.Unmarshal([]byte(out), &s))
	} else if !strings.Contains(out, "param_path") {
		t.Fatalf("the rebuild's status on %s: %v: %s", n.name, err, out)
	}
	return s
}

// awaitHealed waits until every file has all its copies, and if asked until they are settled.
func awaitHealed(t testing.TB, mnt string, status func() redundancy.Status, settled bool) {
	t.Helper()
	must(t, poll(tortureStall, func() error {
		s := status()
		if s.Counted && s.DegradedFiles+s.LostFiles == 0 && len(s.Away) == 0 && (!settled || s.UnsettledFiles == 0) {
			return nil
		}
		time.Sleep(100 * time.Millisecond)
		return retry("the files of %s are not healed: %+v", mnt, s)
	}))
}

func verifyTree(t testing.TB, c *cluster, dir string) {
	run(t, "", "find", dir, "-type", "f", "-exec", c.toolBinary(t), "lfs", "mirror", "verify", "{}", "+")
}

func (r *mirrorTorture) verifyLasting() error {
	if out, err := output(r.at[1], append([]string{r.toolBinary(r.t), "lfs", "mirror", "verify", "-v"}, r.lasting...)...); err != nil {
		return retry("lfs mirror verify: %v: %s", err, out)
	}
	return nil
}

var registeredOST = regexp.MustCompile(`(strake-OST([0-9a-f]{4})): registered`)

// wipe destroys an OSS's disk, waits for the rebuild on the other two, and lets it join as a new OST.
func (r *mirrorTorture) wipe(n *node, failover bool) {
	t, leader := r.t, r.leader()
	name := string(registeredOST.FindSubmatch(n.lastRun())[1])
	n.kill(t)
	must(t, os.RemoveAll(n.data[0]))
	r.hold()
	r.ctl(leader, "set_param", "-P", "lod.*.rebuild_delay=1", "lod.*.rebuild_rate_mb=1")
	if failover {
		must(t, poll(tortureStall, func() error {
			if s := r.status(); s.BytesDone == 0 && s.DegradedFiles > 0 {
				return retry("the rebuild has not begun: %+v", s)
			}
			return nil
		}))
		leader.kill(t)
		r.leader(leader)
		leader.again(t)
		leader = r.whole()
	}
	r.ctl(leader, "set_param", "-P", "lod.*.rebuild_rate_mb=0")
	awaitHealed(t, r.at[0], r.status, false)
	r.ctl(leader, "set_param", "-P", "lod.*.rebuild_delay=600")
	r.ctl(leader, "del_ost", "--target", name)
	n.args[slices.Index(n.args, "--node-name")+1] = "after-" + name // Its certificate was on the disk.
	n.again(t)
	r.ctl(leader, "rebalance")
}

// flipBits damages the lasting files' objects on one OSS, and waits until they are repaired.
func (r *mirrorTorture) flipBits(n *node) {
	t := r.t
	index, err := strconv.ParseUint(string(registeredOST.FindSubmatch(n.lastRun())[2]), 16, 32)
	must(t, err)
	for _, name := range r.lasting {
		var l layout.Layout
		b := make([]byte, 4096)
		k, err := syscall.Getxattr(filepath.Join(r.at[0], name), virtual.Layout, b)
		must(t, err)
		must(t, l.Decode(b[:k]))
		for _, c := range l.Components {
			for o := range c.Objects {
				if uint64(o.OST) == index {
					r.flipBit(fmt.Sprintf("%s/O/%d/d%d/%d", n.data[0], o.Object.Group, o.Object.ID%32, o.Object.ID))
				}
			}
		}
	}
	r.hold()
	must(t, poll(tortureStall, func() error { time.Sleep(500 * time.Millisecond); return r.verifyLasting() }))
}

func (r *mirrorTorture) flipBit(path string) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(r.t, err)
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	must(r.t, err)
	b, at := []byte{0}, r.rnd.Int64N(end+1)
	if _, err := f.ReadAt(b, at); err == nil { // fsx may have truncated it.
		_, err = f.WriteAt([]byte{b[0] ^ 0x10}, at)
		must(r.t, err)
	}
}

// blackhole is the shell commands that add, or with "del" remove, the rules which drop all packets between two nodes.
func (r *mirrorTorture) blackhole(verb string, a, b *node) (script string) {
	for _, way := range [][2]*node{{a, b}, {b, a}} {
		script += fmt.Sprintf("ip -n %s rule %s to %s.%d blackhole\n", r.net.space(slices.Index(r.nodes, way[0])), verb, r.net.nets[0], slices.Index(r.nodes, way[1])+1)
	}
	return script
}

// separate drops all packets between two nodes until undo.
func (r *mirrorTorture) separate(a, b *node) (undo func()) {
	shell(r.t, "", r.blackhole("add", a, b))
	return func() { shell(r.t, "", r.blackhole("del", a, b)) }
}

// killWriter kills a client whose write has reached some copies and not others. The file must read the same ever after.
func (r *mirrorTorture) killWriter(n *node) {
	t, dirs := r.t, r.folders(r.t)
	path := func(i int) string { return filepath.Join(dirs[i], "torn") }
	r.setstripe(t, path(2), 3, "64K")
	f, err := os.OpenFile(path(2), os.O_WRONLY|syscall.O_DIRECT|syscall.O_SYNC, 0)
	must(t, err)
	const length = 3 * 64 << 10
	_, err = f.Write(r.cold[:2*length])
	must(t, err)
	undo, over := r.separate(r.client(t, 2), n), make(chan struct{})
	go func() {
		defer close(over)
		defer f.Close()
		_, _ = f.WriteAt(r.cold[:2*length], length) // It ends with the client.
	}()
	time.Sleep(500 * time.Millisecond)
	r.killClient(t, 2)
	<-over
	run(t, "", "ip", "netns", "exec", r.net.space(slices.Index(r.nodes, r.client(t, 2))), "sh", "-c", "ss -K -t || true") // The kernel would deliver the rest.
	undo()
	first := readPastCache(t, path(0))
	must(t, differ(first[:min(len(first), length)], r.cold[:length], 0))
	r.startClient(t, 2)
	must(t, poll(tortureStall, func() error {
		out, err := output("", r.toolBinary(t), "lfs", "mirror", "verify", path(0))
		for i := range dirs {
			must(t, differ(readPastCache(t, path(i)), first, 0))
		}
		if err != nil {
			time.Sleep(500 * time.Millisecond)
			return retry("lfs mirror verify: %v: %s", err, out)
		}
		return nil
	}))
}
