package suite

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/internal/redundancy"
)

// threeHosts is a cluster of hosts that each run a replica and an OST in one process, with two copies of each file.
type threeHosts struct{ *replicaGroup }

// newThreeHosts keeps the first host's MDT in firstDir, unless that is empty.
func newThreeHosts(t testing.TB, opts clusterOptions, firstDir string) threeHosts {
	c := newCluster(t, layoutProcesses, clusterOptions{empty: true, group: true, osts: 3})
	c.tools = opts.binary
	c.replicated = true
	opts.tls = true
	opts.clients = max(opts.clients, 1)
	opts.env = []string{"STRAKE_WAKEUP_LATENCY=off", "STATE_DIRECTORY=" + c.base + "/state"}
	g := threeHosts{&replicaGroup{mounts: &mounts{cluster: c}, t: t, opts: opts, limit: startTimeout}}
	for i := range 3 {
		h := g.newHost()
		ost := h.dir + "-ost"
		if i == 0 {
			h.dir = cmp.Or(firstDir, h.dir)
		}
		h.data = []string{h.dir, ost}
		h.setFlag("--data", "mdt="+h.dir)
		h.args[slices.Index(h.args, "--role=mds")] = "--role=mds,oss"
		h.args = append(h.args, "--data", "ost="+ost, "--failure-domain", h.name)
		if i == 0 {
			c.mgs, g.members = h.address, []*replicaHost{h}
			h.args = append(h.args, "--copies", "2")
			h.again(t)
		} else {
			g.startJoining(h)
		}
		g.awaitUp(h)
	}
	must(t, g.makeToken(g.hosts[0].node))
	g.whole()
	must(t, os.Mkdir(c.mnt, 0o755))
	must(t, c.addClients(c.toolBinary(t), opts))
	g.at = c.dirs()
	for i := range g.at {
		g.startClient(t, i)
	}
	return g
}

// setFlag changes the value of a flag for the node's next start, if it has that flag.
func (n *node) setFlag(flag, value string) {
	if i := slices.Index(n.args, flag); i >= 0 {
		n.args[i+1] = value
	}
}

func (g threeHosts) awaitUp(h *replicaHost) {
	g.t.Helper()
	must(g.t, poll(g.limit, func() error {
		if !bytes.Contains(h.lastRun(), []byte("strake is up")) {
			return cmp.Or(g.alive(), retry("%s is not up", h.name))
		}
		return nil
	}))
}

// startEverything starts a stopped cluster.
func (g threeHosts) startEverything() {
	g.t.Helper()
	for _, h := range g.hosts {
		h.again(g.t)
	}
	g.whole()
	g.startClient(g.t, 0)
}

// awaitHealth waits until lctl health on every host prints a text, or with an empty one finds nothing.
func (g threeHosts) awaitHealth(text string) {
	g.t.Helper()
	for _, h := range g.hosts {
		must(g.t, poll(g.limit, func() error {
			if out, err := g.lctlOf(g.t, []string{h.name}, "health"); (err == nil) != (text == "") || !strings.Contains(out, text) {
				time.Sleep(500 * time.Millisecond)
				return retry("health on %s, want %q: %v: %s", h.name, text, err, out)
			}
			return nil
		}))
	}
}

func (g threeHosts) awaitCopies() {
	awaitHealed(g.t, g.mnt, func() redundancy.Status { return g.rebuildStatus(g.t, g.leader().node) }, false)
}

// TestGroupOfTheBaselineIsUpgradedUnderLoad follows "A rolling restart" in docs/maintenance.md. Both versions lead the mixed
// group, and copy tables from each other.
func TestGroupOfTheBaselineIsUpgradedUnderLoad(t *testing.T) {
	old, _ := baselineAt(t, groupBaseline)
	current, err := strakeBinary()
	must(t, err)
	g := newThreeHosts(t, clusterOptions{binary: old, clients: 2}, "")
	load := newShifts(t, g.cluster, size(100*time.Millisecond, 0))
	load.workFor(0)
	restart := func(h *replicaHost, bin string, loseTables bool) {
		h.terminate(t)
		if loseTables {
			must(t, os.Remove(h.dir+"/meta.db"))
		}
		g.switchBinary(bin, h.name)
		h.again(t)
		g.awaitUp(h)
		g.whole()
		g.awaitCopies()
		g.lead(h)
		load.workFor(0)
	}
	restart(g.hosts[2], current, true)
	restart(g.hosts[1], current, false)
	restart(g.hosts[0], old, true)
	restart(g.hosts[0], current, false)
	g.await(g.hosts[0], "the new format", func(s membership.Status) bool { return s.Format >= 5 })
	load.rest(0, 1)
	load.verifyEverywhere("after the upgrade")

	late := g.newHost()
	g.startJoining(late)
	within(t, g.limit, "the end of an older replica", func() error { <-late.done; return nil })
	late.cmd = nil
	if log := string(late.lastRun()); !strings.Contains(log, "knows only 4: upgrade it") {
		t.Errorf("an older replica is not told why it cannot join:\n%s", log)
	}
	for _, n := range g.nodes {
		if log, err := os.ReadFile(n.log); err != nil || bytes.Contains(log, []byte("evicted: ")) || bytes.Contains(log, []byte("bad request")) {
			t.Errorf("%s has evicted or refused somebody (%v):\n%s", n.name, err, log)
		}
	}
}

// TestGroupOfTheBaselineOpensWhole: this build starts on what three killed hosts have left, with mirrors and trash.
func TestGroupOfTheBaselineOpensWhole(t *testing.T) {
	old, _ := baselineAt(t, groupBaseline)
	current, err := strakeBinary()
	must(t, err)
	g := newThreeHosts(t, clusterOptions{binary: old}, "")
	g.enableTrash(t, g.hosts[0].name)
	tree := g.plantTree(t)
	shell(t, g.mnt, "rm -r tree; seq 300000 >mirrored")
	describe := g.oddTree(t)
	g.lfs(t, "sync", g.mnt)
	want, layout := describe(), g.lfs(t, "getstripe", g.mnt+"/mirrored")
	g.client(t, 0).terminate(t)
	for _, h := range g.hosts {
		h.kill(t)
	}
	g.switchBinary(current)
	g.startEverything()
	if got := describe(); got != want {
		t.Errorf("after the upgrade:\n%s\nbefore:\n%s", got, want)
	}
	g.lfs(t, "trash", "restore", g.mnt+"/tree")
	g.wantTree(t, tree)
	g.awaitCopies()
	if got := g.lfs(t, "getstripe", "-N", g.mnt+"/mirrored"); strings.TrimSpace(got) != "2" {
		t.Errorf("%s mirrors of a file that had the layout\n%s", got, layout)
	}
	shell(t, g.mnt, "seq 300000 | cmp - mirrored")
	g.lfs(t, "mirror", "verify", g.mnt+"/mirrored", g.mnt+"/tree/a/big")
	for _, h := range g.hosts {
		if bytes.Contains(h.lastRun(), []byte("copying the tables")) {
			t.Errorf("%s has not kept its tables:\n%s", h.name, h.lastRun())
		}
	}

	// The old program must take the format for a newer one, not for damage that it may repair.
	must(t, g.stop())
	if out, err := output("", old, "upgrade", "--dry-run", "--data", g.hosts[0].dir); !strings.Contains(out, "use the newer strake") {
		t.Errorf("the old program: %v: %s", err, out)
	}
}

// TestThreeHostsGetNewAddresses follows "Give all hosts new addresses" in docs/network.md.
func TestThreeHostsGetNewAddresses(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{}, "")
	more := g.startWork()
	tree := g.plantTree(t)
	must(t, g.stop())
	os.Remove(g.savedConfig())
	var all []string
	for _, h := range g.hosts {
		var err error
		h.address, err = freePort("127.0.0.2")
		must(t, err)
		h.setFlag("--listen", h.address)
		all = append(all, h.address)
	}
	g.mgs = all[0]
	for _, n := range g.nodes {
		n.setFlag("--mgs", strings.Join(all, ","))
	}
	g.startEverything()
	g.wantTree(t, tree)
	more("at the new addresses")
	g.awaitHealth("")
}

// TestThreeHostsAreRestored follows "Restore" in docs/backup.md.
func TestThreeHostsAreRestored(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{}, "")
	tree, first, backup := g.plantTree(t), g.hosts[0], g.base+"/backup"
	g.lfs(t, "sync", g.mnt)
	g.ctl(first, "backup", "strake-MDT0000", backup)
	must(t, g.stop())
	must(t, os.RemoveAll(first.dir))
	run(t, "", g.toolBinary(t), "restore", backup, "--data", first.dir)
	first.again(t)
	g.awaitUp(first)
	for _, h := range g.hosts[1:] { // The second is up before the third one's OST is, and makes that one's token.
		g.startJoining(h)
		g.awaitUp(h)
	}
	g.whole()
	g.startClient(t, 0)
	g.ctl(first, "restored", "strake-MDT0000", "--keep-orphans")
	g.wantTree(t, tree)
	g.awaitHealth("")
	first.kill(t)
	g.startWork()("without the first host")
}

// TestReplicaDiskFailsAlone follows "Replace a replica's disk or host" in docs/replicas.md.
func TestReplicaDiskFailsAlone(t *testing.T) {
	needCluster(t)
	disk := newLoopDisk(t, t.TempDir()+"/disk", 600<<20)
	g := newThreeHosts(t, clusterOptions{}, disk.dir+"/mdt")
	h, more := g.hosts[0], g.startWork()
	g.lfs(t, "setstripe", "-N1", "-c", "1", "-i", "0", g.mnt+"/on-its-ost")
	survives := func(finding string) {
		t.Helper()
		within(t, g.limit, "a write to the host's OST", func() error {
			_, err := output(g.mnt, "sh", "-ec", "seq 100000 >on-its-ost; sync on-its-ost")
			return err
		})
		more(finding)
		g.awaitHealth(fmt.Sprintf("Replica %s %s", h.name, finding))
		reply, err := http.Get("http://" + h.http + "/readyz")
		must(t, err)
		must(t, reply.Body.Close())
		if reply.StatusCode != http.StatusServiceUnavailable || strings.Contains(g.ctl(h, "get_param", "replica.metrics"), "is_leader: 1") {
			t.Errorf("a replica that %s is ready (%s), or leads", finding, reply.Status)
		}
	}
	restart := func() {
		h.terminate(t)
		h.again(t)
		g.awaitUp(h)
	}
	disk.freeze()
	survives("has a disk that hangs")
	disk.thaw()
	g.awaitHealth("")

	g.lead(h)
	disk.die()
	survives("is offline: its disk has failed")
	restart()
	survives("is offline: its disk has failed")
	disk.unmount()
	restart()
	survives("is offline")
	if below, _ := os.ReadDir(disk.dir); len(below) > 0 {
		t.Errorf("%s was made where the disk is not mounted", below[0].Name())
	}
	disk.mount()
	g.ctl(h, "target_start", h.dir)
	g.whole()

	g.lead(h)
	g.ctl(h, "target_stop", "strake-MDT0000")
	if open := shell(t, "/", fmt.Sprintf("ls -l /proc/%d/fd/ || true", h.cmd.Process.Pid)); strings.Contains(open, disk.dir) {
		t.Errorf("the disk cannot be unmounted:\n%s", open)
	}
	must(t, os.RemoveAll(h.dir))
	g.ctl(h, "target_start", h.dir, "--replace")
	g.whole()
	g.lead(h)
	more("on the new disk")
	g.awaitHealth("")
}
