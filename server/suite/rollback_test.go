package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// snapshot copies a data directory. The node stands still meanwhile if it runs, so the copy is what a crash would leave.
func snapshot(t testing.TB, n *node, dir string) string {
	t.Helper()
	if n.cmd != nil {
		n.signal(t, syscall.SIGSTOP)
		defer n.signal(t, syscall.SIGCONT)
		must(t, poll(startTimeout, func() error { return allThreadsStopped(n.cmd.Process.Pid) }))
	}
	return copyDirectory(t, dir)
}

func copyDirectory(t testing.TB, dir string) string {
	t.Helper()
	copied := filepath.Join(t.TempDir(), "snapshot")
	run(t, "", "cp", "-a", "--sparse=always", dir, copied)
	return copied
}

func allThreadsStopped(pid int) error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, path := range threads {
		if stat, err := os.ReadFile(path); err == nil && !bytes.Contains(stat, []byte(") T ")) {
			return retry("a thread still runs: %s", stat)
		}
	}
	return err
}

// putBack replaces the data directory of a stopped node by a snapshot.
func putBack(t testing.TB, snapshot, dir string) {
	t.Helper()
	must(t, os.RemoveAll(dir))
	run(t, "", "cp", "-a", "--sparse=always", snapshot, dir)
	run(t, "", "sync", "--file-system", dir) // A snapshot is on disk.
}

// versions remembers the last fsynced contents of some files.
type versions struct {
	t    *testing.T
	dir  string
	last map[string][]byte
}

// write overwrites files in place, with more bytes each time.
func (v versions) write(names ...string) {
	v.t.Helper()
	for _, name := range names {
		length := len(v.last[name]) + 100_000
		v.last[name] = pattern(fmt.Sprint(name, length), length)
		f, err := os.OpenFile(filepath.Join(v.dir, name), os.O_CREATE|os.O_WRONLY, 0o644)
		must(v.t, err)
		_, err = f.Write(v.last[name])
		must(v.t, err)
		must(v.t, f.Sync())
		must(v.t, f.Close())
	}
}

func (v versions) verify(names ...string) {
	v.t.Helper()
	for _, name := range names {
		if err := differ(readPastCache(v.t, filepath.Join(v.dir, name)), v.last[name], 0); err != nil {
			v.t.Errorf("%s: %v", name, err)
		}
	}
}

// awaitHealthText waits until lctl health on a node prints a text.
func (c *cluster) awaitHealthText(t testing.TB, node, want string) {
	t.Helper()
	must(t, poll(startTimeout, func() error {
		out, _ := c.lctlOf(t, []string{node}, "health") // Findings make its status 1 or 2.
		if strings.Contains(out, want) {
			return nil
		}
		time.Sleep(500 * time.Millisecond)
		return retry("health does not say %q:\n%s", want, out)
	}))
}

// awaitRefusal waits for the end of a node that must not serve, and for the reason in its log.
func awaitRefusal(t testing.TB, n *node, why string) {
	t.Helper()
	within(t, startTimeout, "the end of "+n.name, func() error { <-n.done; return nil })
	n.cmd = nil
	if n.err == nil || !bytes.Contains(n.lastRun(), []byte(why)) {
		t.Fatalf("%s has ended with %v, and should have said %q:\n%s", n.name, n.err, why, n.lastRun())
	}
}

// cloneOf describes a node like n that listens elsewhere, and runs on copies of the data directories that are the keys of copies.
func cloneOf(t testing.TB, n *node, listen string, copies map[string]string) *node {
	t.Helper()
	clone := newNode(n.name+"-clone", filepath.Dir(n.log), slices.Clone(n.args)...)
	clone.env = n.env
	clone.args[slices.Index(n.args, "--listen")+1] = listen
	clone.args[slices.Index(n.args, "--http")+1] = "none"
	for dir, copied := range copies {
		at := slices.IndexFunc(n.args, func(arg string) bool { return strings.HasSuffix(arg, dir) })
		clone.args[at] = strings.TrimSuffix(n.args[at], dir) + copied
	}
	t.Cleanup(func() { _ = clone.stop(syscall.SIGKILL, stopTimeout) }) // It may have ended by itself.
	return clone
}

// awaitBaseline waits until OST 0 has stored that it has all data written so far.
func (c *cluster) awaitBaseline(t *testing.T) {
	t.Helper()
	c.awaitBaselineOf(t, 0)
}

// awaitBaselineOf is awaitBaseline for any OST, if each OSS has one.
func (c *cluster) awaitBaselineOf(t *testing.T, ost int) {
	t.Helper()
	c.lfs(t, "sync", c.mnt)
	state := c.mustLctl(t, []string{"client"}, "get_param", "-n", "mdc.*.import")
	_, rest, _ := strings.Cut(state, "peer_committed:")
	var want uint64
	_, err := fmt.Sscan(rest, &want)
	must(t, err)
	must(t, os.Chmod(c.mnt, 0o755)) // The MDT stores a position only after a change.
	must(t, poll(startTimeout, func() error {
		if got := c.paramNumber(t, fmt.Sprint("oss", ost), fmt.Sprintf("obdfilter.*OST%04x.baseline", ost)); got < want {
			time.Sleep(500 * time.Millisecond)
			return retry("the baseline is %#x, want %#x", got, want)
		}
		return nil
	}))
	flushed := filepath.Join(c.mnt, "flushed")
	c.lfs(t, "setstripe", "-c", "1", "-i", fmt.Sprint(ost), flushed)
	must(t, os.WriteFile(flushed, []byte("x"), 0o644))
	must(t, fsyncPath(flushed)) // That commits the baseline too.
	must(t, os.Remove(flushed))
}

// paramNumber reads a parameter that is one number.
func (c *cluster) paramNumber(t *testing.T, node, name string) (n uint64) {
	t.Helper()
	_, err := fmt.Sscan(c.mustLctl(t, []string{node}, "get_param", "-n", name), &n)
	must(t, err)
	return n
}

// TestOSTFromASnapshot follows "An OST from a snapshot" in docs/rollback.md.
func TestOSTFromASnapshot(t *testing.T) {
	for _, state := range []string{"stopped", "running"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			testOSTFromASnapshot(t, state == "stopped")
		})
	}
}

func testOSTFromASnapshot(t *testing.T, stopped bool) {
	domains := map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}
	c := newCluster(t, layoutProcesses, clusterOptions{extra: domains})
	oss, mds := c.node(t, "oss0"), c.node(t, "mds")
	shell(t, c.mnt, "mkdir one two")
	c.lfs(t, "setstripe", "-c", "1", "-i", "0", filepath.Join(c.mnt, "one"))
	c.lfs(t, "mirror", "create", "-N2", "-c", "2", "-S", "64K", filepath.Join(c.mnt, "two"))
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	files.write("one/same", "one/changed", "two/same", "two/changed", "two/removed")
	old := files.last["one/changed"]
	c.awaitBaseline(t)
	if stopped {
		oss.terminate(t)
	}
	copied := snapshot(t, oss, oss.data[0])
	if stopped {
		oss.again(t)
	}
	files.write("one/changed", "one/new", "two/changed", "two/new")
	shell(t, c.mnt, "chmod 600 one/same; rm two/removed")
	c.lfs(t, "sync", c.mnt)
	oss.kill(t)
	mds.terminate(t) // What tells the directory's age must not be in the MDS's memory alone.
	putBack(t, copied, oss.data[0])
	must(t, c.startServers("oss0", "mds"))

	files.verify("two/same", "two/changed", "two/new")
	c.awaitHealthText(t, "mds", "obdfilter.strake-OST0000.outdated=accept")
	files.verify("one/same")
	files.write("one/later")
	oss.kill(t) // The refusals last, and writes after the rollback are replayed.
	oss.again(t)
	files.verify("one/later")
	outdated := []string{filepath.Join(c.mnt, "one/changed"), filepath.Join(c.mnt, "one/new")}
	for _, path := range outdated {
		_, err := os.ReadFile(path)
		is(t, "reading "+path, err, syscall.EIO)
	}
	if listed := slices.Sorted(strings.FieldsSeq(c.lfs(t, "find", c.mnt, "--damaged"))); !slices.Equal(listed, outdated) {
		t.Errorf("lfs find --damaged: got %v, want %v", listed, outdated)
	}
	awaitHealed(t, c.mnt, func() redundancy.Status { return c.rebuildStatus(t, mds) }, true)
	verifyTree(t, c, filepath.Join(c.mnt, "two"))
	// The check's status tells of the damage. It must not take the old object's size for the file's, or the file could not be removed.
	if out, _ := output(c.mnt, c.toolBinary(t), "check", "--mount", c.mnt, "--repair"); strings.Contains(out, "size-on-mdt") {
		t.Errorf("strake check believes the size of an outdated object:\n%s", out)
	}

	c.awaitHealthText(t, "oss0", "outdated=accept")
	c.mustLctl(t, []string{"oss0"}, "set_param", "obdfilter.strake-OST0000.outdated=accept")
	must(t, differ(readPastCache(t, outdated[0])[:len(old)], old, 0))
	_, err := os.ReadFile(outdated[1])
	is(t, "reading an accepted file that is younger than the snapshot", err, syscall.EIO)
	run(t, "", "rm", outdated[0], outdated[1])
	c.repairStopped(t)
}

// TestCurrentDirectoryReturns: both copies of a file are outdated, and then one OST gets its current directory back.
func TestCurrentDirectoryReturns(t *testing.T) {
	flags := map[string]string{"mds": "--copies 2", "oss0": "--failure-domain a", "oss1": "--failure-domain b"}
	c := newCluster(t, layoutProcesses, clusterOptions{extra: flags})
	servers := []*node{c.node(t, "oss0"), c.node(t, "oss1")}
	status := func() redundancy.Status { return c.rebuildStatus(t, c.node(t, "mds")) }
	c.lfs(t, "setstripe", "-c", "1", c.mnt)
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	files.write("f")
	old := []string{snapshot(t, servers[0], servers[0].data[0]), snapshot(t, servers[1], servers[1].data[0])}
	files.write("f")
	awaitHealed(t, c.mnt, status, true)
	c.awaitBaseline(t)
	for _, n := range servers {
		n.terminate(t)
	}
	current := snapshot(t, servers[0], servers[0].data[0])
	for i, n := range servers {
		putBack(t, old[i], n.data[0])
		n.again(t)
		c.node(t, "mds").said(t, "was outdated, and serves again", i+1)
	}
	servers[0].terminate(t)
	putBack(t, current, servers[0].data[0])
	servers[0].again(t)
	must(t, poll(startTimeout, func() error {
		if out, err := output(c.mnt, c.toolBinary(t), "lfs", "mirror", "verify", "f"); err != nil {
			time.Sleep(500 * time.Millisecond)
			return retry("lfs mirror verify: %v: %s", err, out)
		}
		return nil
	}))
	files.verify("f")
	c.repairStopped(t)
}

// repairStopped stops the cluster, and deals with the objects of removed files that a snapshot has brought back.
func (c *cluster) repairStopped(t *testing.T) {
	t.Helper()
	must(t, c.stop())
	if out, err := c.inspect("--repair"); err != nil && cmdStatus(err) != 2 {
		t.Errorf("strake check --repair: %v\n%s", err, out)
	}
}

// TestMountWaitsForTheServersThatItKnows: with all servers put back, the mount is the only witness.
func TestMountWaitsForTheServersThatItKnows(t *testing.T) {
	c := newCluster(t, layoutCombined, clusterOptions{})
	server := c.node(t, "mds")
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	files.write("f")
	old := snapshot(t, server, server.data[0])
	files.write("f")
	c.lfs(t, "sync", c.mnt)
	server.terminate(t)
	current := snapshot(t, server, server.data[0])
	putBack(t, old, server.data[0])
	server.again(t)
	c.node(t, "client").said(t, "the MDT is older than this client has seen it", 1)
	server.terminate(t)
	putBack(t, current, server.data[0])
	server.again(t)
	files.verify("f")
}

// TestCloneOfAnOST: a clone serves nothing, also if it is the first to reach a new MGS.
func TestCloneOfAnOST(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	oss, mds := c.node(t, "oss0"), c.node(t, "mds")
	c.lfs(t, "setstripe", "-c", "1", "-i", "0", c.mnt)
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	files.write("f")
	listen, err := freePort("127.0.0.1")
	must(t, err)
	clone := cloneOf(t, oss, listen, map[string]string{oss.data[0]: snapshot(t, oss, oss.data[0])})
	files.write("f")
	must(t, clone.start())
	c.awaitHealthText(t, "mds", "strake-OST0000 exists twice")
	mds.kill(t)
	must(t, c.startServers("mds"))
	awaitRefusal(t, clone, "is served already")
	files.verify("f")
}

// TestMDTFromASnapshot follows "An MDT from a snapshot" in docs/rollback.md.
func TestMDTFromASnapshot(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	m := &mounts{cluster: c, at: c.dirs()}
	mds := c.node(t, "mds")
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	files.write("old")
	c.awaitBaseline(t)
	listen, err := freePort("127.0.0.1")
	must(t, err)
	clone := cloneOf(t, mds, listen, map[string]string{mds.data[0]: snapshot(t, mds, mds.data[0])})
	must(t, clone.start())
	awaitRefusal(t, clone, "is not the current one")

	earlier := snapshot(t, mds, mds.data[0])
	files.write("new")
	c.awaitBaseline(t)
	mds.terminate(t)
	current := snapshot(t, mds, mds.data[0])
	putBack(t, earlier, mds.data[0])
	for range 2 {
		mds.again(t)
		awaitRefusal(t, mds, "has seen a later state")
	}
	refused := snapshot(t, mds, mds.data[0])
	putBack(t, current, mds.data[0])
	mds.again(t)
	files.verify("old", "new")

	m.client(t, 0).terminate(t)
	mds.terminate(t)
	oss := c.node(t, "oss0")
	oss.terminate(t)
	if out, _ := output("", c.toolBinary(t), "check", "--repair", "--data", refused, "--data", oss.data[0]); !strings.Contains(out, "nothing is repaired") {
		t.Errorf("a repair with the outdated MDT: %s", out)
	}
	oss.again(t)
	must(t, os.RemoveAll(mds.data[0]))
	run(t, "", c.toolBinary(t), "restore", refused, "--data", mds.data[0])
	must(t, c.startServers("mds"))
	m.startClient(t, 0)
	files.write("later")
	files.verify("old", "later")
	must(t, poll(startTimeout, func() error {
		if out, err := c.lctlOf(t, []string{"mds"}, "restored", "strake-MDT0000", "--destroy-orphans"); err != nil {
			time.Sleep(500 * time.Millisecond)
			return retry("lctl restored: %v: %s", err, out)
		}
		return nil
	}))
}

// TestFirstMDSFromBeforeItsReplicas: the snapshot of one host does not depose the group.
func TestFirstMDSFromBeforeItsReplicas(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 1, clusterOptions{})
	first := g.members[0]
	files := versions{t: t, dir: g.mnt, last: map[string][]byte{}}
	files.write("old")
	alone := snapshot(t, first.node, first.dir)
	g.grow(3)
	files.write("new")
	first.terminate(t)
	files.write("newer")
	putBack(t, alone, first.dir)
	first.again(t)
	awaitRefusal(t, first.node, "has seen a later state")
	files.verify("old", "new", "newer")
	g.join(first)
}

// TestCombinedHostFromBeforeItsReplicas: the old MDT raises the epoch of its own OST with each start, and the group still goes on.
func TestCombinedHostFromBeforeItsReplicas(t *testing.T) {
	needNamespaces(t)
	d := &drill{newEmptyGroup(t, 4, 1), map[*replicaHost]string{}}
	d.addHost()
	first := d.members[0]
	alone := snapshot(t, first.node, first.data[0])
	for range 2 {
		d.addHost()
		d.whole()
	}
	d.startClients()
	d.lfs(t, "setstripe", "-c", "-1", "-S", "64K", d.mnt)
	files := versions{t: t, dir: d.mnt, last: map[string][]byte{}}
	d.awaitGreen()
	files.write("a", "b", "c")
	d.awaitGreen()
	connect := d.cutOff(t, first.name)
	first.kill(t)
	putBack(t, alone, first.data[0])
	for range 5 {
		first.terminate(t)
		first.again(t)
		first.said(t, "client connected", 1)
	}
	must(t, connect())
	awaitRefusal(t, first.node, "is not the current one")
	files.verify("a", "b", "c")
	d.join(first)
	d.awaitGreen()
	files.verify("a", "b", "c")
	verifyTree(t, d.cluster, d.mnt)
}

// An OST that was put back with its memory sees just this: clients connect anew, and the MDT's connection is silent.
func TestNewConnectionGetsDataOnlyAfterTheMDTHasReplied(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
	c.lfs(t, "setstripe", "-c", "1", c.mnt+"/f")
	files.write("f")
	client, mds := []string{"client"}, c.node(t, "mds")
	c.mustLctl(t, client, "set_param", "osc.*.near_reads=0")
	f, err := os.OpenFile(c.mnt+"/f", os.O_RDONLY|syscall.O_DIRECT, 0)
	must(t, err)
	defer f.Close()
	read := func() error {
		got := make([]byte, 4096)
		_, err := f.ReadAt(got, 0)
		return errors.Join(err, differ(got, files.last["f"][:len(got)], 0))
	}
	must(t, read())

	mds.signal(t, syscall.SIGSTOP)
	defer mds.signal(t, syscall.SIGCONT)
	must(t, poll(startTimeout, func() error { return allThreadsStopped(mds.cmd.Process.Pid) }))
	within(t, startTimeout, "a read on the old connection", read)
	c.mustLctl(t, client, "set_param", "ldlm.namespaces.*osc*.lru_size=clear", "osc.*.recover=1")
	result := make(chan error, 1)
	go func() { result <- read() }()
	select {
	case err := <-result:
		t.Fatalf("the OST has replied without the MDT: %v", err)
	case <-time.After(time.Second):
	}
	mds.signal(t, syscall.SIGCONT)
	within(t, startTimeout, "a read on the new connection", func() error { return <-result })
}

// TestSnapshotFromJustBeforeACleanStop: no client is left as a witness, and the MDT's next poll comes too late.
func TestSnapshotFromJustBeforeACleanStop(t *testing.T) {
	for _, order := range [][]string{{"oss0", "mds"}, {"mds", "oss0"}} {
		t.Run(order[0]+" stops first", func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, layoutProcesses, clusterOptions{})
			oss := c.node(t, "oss0")
			c.lfs(t, "setstripe", "-c", "1", "-i", "0", c.mnt)
			files := versions{t: t, dir: c.mnt, last: map[string][]byte{}}
			files.write("f")
			old := snapshot(t, oss, oss.data[0])
			files.write("f")
			for _, name := range append([]string{"client"}, order...) {
				c.node(t, name).terminate(t)
			}
			must(t, c.stop())
			putBack(t, old, oss.data[0])
			c.restart(t)
			_, err := os.ReadFile(filepath.Join(c.mnt, "f"))
			is(t, "reading a file that has changed since the snapshot", err, syscall.EIO)
			c.repairStopped(t)
		})
	}
}
