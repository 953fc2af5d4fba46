package suite

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// drill is the cluster of "The drill" in docs/mirrors.md: hosts that each have a replica of the MDT and an OST, and two clients.
type drill struct {
	*replicaGroup
	osts map[*replicaHost]string
}

// TestDrill: a host is destroyed under load, an empty one joins, health turns green, a second host is destroyed, and every byte is there.
func TestDrill(t *testing.T) {
	needNamespaces(t)
	d := newDrill(t)
	load := &torture{cluster: d.cluster, t: t, at: d.at}
	load.prepare(seed(t))
	cold := map[string][]byte{}
	for i := range 12 {
		name := fmt.Sprint("cold", i)
		cold[name] = pattern(name, 1000<<i)
		must(t, os.WriteFile(filepath.Join(d.at[0], name), cold[name], 0o644))
	}
	stop := (&replicaTorture{load: load}).startLoad(size(100*time.Millisecond, 2*time.Millisecond))
	defer stop()
	load.progress(20)
	d.awaitGreen()

	first := d.destroy(d.leader())
	load.progress(20)
	d.addHost()
	d.ctl(d.members[0], "replica_remove", first.name)
	d.whole()
	d.ctl(d.members[0], "drain", d.osts[first])
	d.ctl(d.members[0], "del_ost", "--target", d.osts[first])
	d.awaitGreen()

	d.destroy(d.members[0])
	load.progress(20)
	if stop(); t.Failed() {
		return
	}
	t.Logf("longest pause: %v", load.slowest())
	for _, w := range load.workers {
		must(t, w.release())
	}
	d.lfs(t, "sync", d.at[0])
	for i := range d.at { // Nothing may come from a cache.
		d.client(t, i).terminate(t)
		d.startClient(t, i)
	}
	load.verifyEverywhere("without two of the first three hosts")
	for name, want := range cold {
		must(t, differ(readPastCache(t, filepath.Join(d.at[1], name)), want, 0))
	}
	for i := range d.at { // The cleanup stops the youngest host first, which would leave the clients without a majority to unmount from.
		d.client(t, i).terminate(t)
	}
}

func newDrill(t *testing.T) *drill {
	base, err := os.MkdirTemp("", "strake-suite-")
	must(t, err)
	c := &cluster{layout: layoutNetworks, base: base, mnt: filepath.Join(base, "mnt")}
	c.net, err = newNetwork(6, 1)
	must(t, err)
	c.mgs = c.net.mgs()
	opts := clusterOptions{tls: true, clients: 2, env: []string{"STRAKE_WAKEUP_LATENCY=off"}}
	d := &drill{&replicaGroup{mounts: &mounts{cluster: c}, t: t, opts: opts, limit: startTimeout}, map[*replicaHost]string{}}
	t.Cleanup(func() {
		if err := c.stop(); err != nil || t.Failed() {
			t.Errorf("stop: %v\n%s", err, c.tails())
		}
		c.remove()
		os.Remove(d.savedConfig())
	})
	for range 3 {
		d.addHost()
		d.whole()
	}
	must(t, os.Mkdir(c.mnt, 0o755))
	must(t, c.addClients(c.toolBinary(t), opts))
	d.at = c.dirs()
	for i := range d.at {
		d.startClient(t, i)
	}
	return d
}

// addHost starts an empty host. It has a host name of its own, which is its failure domain.
func (d *drill) addHost() {
	t, h := d.t, d.newHost()
	role := slices.Index(h.args, "--role=mds")
	h.args[role], h.data, h.dir = "--role=mds,oss", []string{h.dir}, filepath.Join(h.dir, "mdt0")
	h.args = slices.Insert(append(h.args, "--osts", "1"), role-1, "unshare", "--uts", "sh", "-c", `echo "$0" >/proc/sys/kernel/hostname && exec "$@"`, h.name)
	if len(d.members) > 0 {
		d.startJoining(h)
	} else {
		h.args, d.members = append(h.args, "--copies", "2"), []*replicaHost{h}
		must(t, h.start())
	}
	must(t, poll(startTimeout, func() error {
		found := registeredOST.FindSubmatch(h.lastRun())
		if found == nil || !bytes.Contains(h.lastRun(), []byte("strake is up")) {
			return cmp.Or(d.alive(), retry("%s has registered no OST", h.name))
		}
		d.osts[h] = string(found[1])
		return d.makeToken(h.node)
	}))
}

// destroy takes a host off the network without a word, and deletes its disks.
func (d *drill) destroy(h *replicaHost) *replicaHost {
	d.cutOff(d.t, h.name)
	h.kill(d.t)
	must(d.t, os.RemoveAll(h.data[0]))
	d.members = d.others(h)
	return h
}

func (d *drill) awaitGreen() {
	awaitHealed(d.t, d.at[0], func() redundancy.Status { return d.rebuildStatus(d.t, d.leader().node) }, false)
	must(d.t, poll(tortureStall, func() error {
		out, err := d.lctlOf(d.t, []string{d.leader().name}, "health")
		if err != nil {
			time.Sleep(time.Second)
			return retry("lctl health: %v: %s", err, out)
		}
		d.t.Log(out)
		return nil
	}))
}
