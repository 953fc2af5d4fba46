package suite

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// machineRoom is the cluster of the torture: three hosts in network namespaces, each with a replica of the MDT and two OSTs on disks of
// their own, with two copies of every file, trash, quota and snapshots. A default mount and one with write-back carry the load. A third is there to die.
type machineRoom struct {
	*replicaGroup
	rnd   *rand.Rand
	racks []*roomHost
	// spare is a host for a fourth replica, or for a clone.
	spare     *replicaHost
	load      *roomLoad
	snapshots *roomSnapshots
	// rolledBack says that an OST was put back, and so has objects of files that were removed.
	rolledBack bool
}

// roomHost is one host. Its first disk has the replica.
type roomHost struct {
	*replicaHost
	disks []*roomDisk
}

// roomDisk is the disk of one target.
type roomDisk struct {
	*loopDisk
	host *roomHost
	data string // the data directory
	ost  string // the OST's name; empty for a replica
}

// part is the name by which health must call the disk's target.
func (d *roomDisk) part() string {
	if d.ost == "" {
		return "Replica " + d.host.name
	}
	return d.ost
}

// parts are the names of the host's targets.
func (h *roomHost) parts() (names []string) {
	for _, d := range h.disks {
		names = append(names, d.part())
	}
	return names
}

const (
	roomHosts     = 3
	roomClients   = 3
	roomDiskBytes = 2 << 30
)

func newMachineRoom(t *testing.T, seed uint64) *machineRoom {
	needNamespaces(t)
	disks := t.TempDir()
	r := &machineRoom{rnd: rand.New(rand.NewPCG(seed, 1000))}
	for i := range roomHosts { // The disks are made first, so that they go last.
		h := &roomHost{}
		for _, name := range []string{"mdt", "ost-a", "ost-b"} {
			d := newLoopDisk(t, filepath.Join(disks, fmt.Sprintf("%d-%s", i, name)), roomDiskBytes)
			h.disks = append(h.disks, &roomDisk{loopDisk: d, host: h, data: filepath.Join(d.dir, "data")})
		}
		r.racks = append(r.racks, h)
	}
	r.replicaGroup = newEmptyGroup(t, roomHosts+roomClients+1, roomClients)
	r.opts.extra = map[string]string{"client1": "-o writeback,max_eager_osts=0"}
	for _, h := range r.racks {
		r.addHost(h)
	}
	r.ctl(r.members[0], "set_param", "-P", "mdt.*.trash_enabled=1", "mdt.*.trash_max_age=60", "osc.*.idle_timeout=1", "lod.*.ec_delay=0")
	r.ctl(r.members[0], "set_param", "-P", "rpc.server.max_memory_mb=32", "oss.max_disk_calls=4", "jobid_var=procname_uid")
	r.spare = r.newHost()
	r.startClients()
	r.lfs(t, "project", "-p", "1", "-s", r.mnt)
	r.lfs(t, "setquota", "-p", "1", "-B", "6G", "-I", "1000000", r.mnt)
	r.load = newRoomLoad(t, r.cluster, r.at[:2], twoPlusOne, seed)
	r.snapshots = &roomSnapshots{machineRoom: r}
	return r
}

func (r *machineRoom) addHost(h *roomHost) {
	t := r.t
	h.replicaHost = r.newHost()
	h.dir = h.disks[0].data
	h.data = []string{h.dir, h.disks[1].data, h.disks[2].data}
	h.args[slices.Index(h.args, "--data")+1] = "mdt=" + h.dir
	h.args = append(h.args, "--data", "ost="+h.disks[1].data, "--data", "ost="+h.disks[2].data)
	h.env = append(h.env, "STATE_DIRECTORY="+t.TempDir())
	r.startCombined(h.replicaHost)
	r.whole()
	r.learnOSTs(h)
}

// learnOSTs finds out which OST each disk of a host has.
func (r *machineRoom) learnOSTs(h *roomHost) {
	for line := range strings.Lines(r.ctl(h.replicaHost, "get_param", "-n", "process.targets")) {
		for _, d := range h.disks[1:] {
			if words := strings.Fields(line); len(words) == 3 && words[2] == d.data {
				d.ost = words[0]
			}
		}
	}
}

// insist repeats an lctl command until it succeeds, as it may not during a failover.
func (r *machineRoom) insist(h *replicaHost, args ...string) {
	r.t.Helper()
	must(r.t, poll(r.limit, func() error {
		out, err := r.lctlOf(r.t, []string{h.name}, args...)
		if err == nil {
			return nil
		}
		time.Sleep(time.Second)
		return retry("lctl %q on %s: %v: %s", args, h.name, err, out)
	}))
}

func (r *machineRoom) status() redundancy.Status { return r.rebuildStatus(r.t, r.leader().node) }

// awaitRedundant waits until the cluster can take the next fault.
func (r *machineRoom) awaitRedundant() {
	r.t.Helper()
	r.whole()
	awaitHealed(r.t, r.mnt, r.status, false)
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
