package suite

import (
	"fmt"
	"os"
	"path/filepath"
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
	stop := load.start(size(100*time.Millisecond, 2*time.Millisecond))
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
	d := &drill{newEmptyGroup(t, 6, 2), map[*replicaHost]string{}}
	for range 3 {
		d.addHost()
		d.whole()
	}
	d.startClients()
	return d
}

// addHost starts an empty host.
func (d *drill) addHost() {
	h := d.newHost()
	h.data = []string{h.dir}
	h.dir = filepath.Join(h.dir, "mdt0")
	h.args = append(h.args, "--osts", "1")
	d.startCombined(h)
	d.osts[h] = string(registeredOST.FindSubmatch(h.lastRun())[1])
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
