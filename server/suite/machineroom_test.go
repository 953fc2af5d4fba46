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

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/redundancy"
)

// machineRoom is the cluster of the torture: hosts in network namespaces, each with two OSTs on disks of their own, with a replicated MDT,
// mirrors, coded files, trash, quota and snapshots. A default mount and one with write-back carry the load. A third is there to die.
type machineRoom struct {
	*replicaGroup
	rnd *rand.Rand
	// servers are all hosts, and racks those of them that have a replica.
	servers, racks []*roomHost
	// mdts are the further MDTs, and furtherHosts all their hosts.
	mdts         []*roomMDT
	furtherHosts []*roomHost
	// spare is a host for a fourth replica, or for a clone.
	spare     *replicaHost
	load      *roomLoad
	snapshots *roomSnapshots
	// rolledBack says that an OST was put back, and so has objects of files that were removed.
	rolledBack bool
	// faultEnded has when each part's last fault was over.
	faultEnded map[string]time.Time
}

// roomPlan is the size of a machineRoom. Mirrored files survive as many failures as coded ones.
type roomPlan struct {
	hosts, replicas, mdts int
	code                  layout.Code
}

var (
	smallRoom  = roomPlan{hosts: 3, replicas: 3, mdts: 1, code: twoPlusOne}
	spreadRoom = roomPlan{hosts: 3, replicas: 3, mdts: 3, code: twoPlusOne}
	wideRoom   = roomPlan{hosts: 7, replicas: 5, mdts: 1, code: fourPlusTwo}
)

// roomHost is one host. If it has a replica, that is on its first disk.
type roomHost struct {
	*replicaHost
	disks []*roomDisk
}

const roomOSTsPerHost = 2

func (h *roomHost) ostDisks() []*roomDisk { return h.disks[len(h.disks)-roomOSTsPerHost:] }

func (h *roomHost) hasReplica() bool { return len(h.disks) > roomOSTsPerHost }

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
	roomClients   = 3
	roomDiskBytes = 2 << 30
)

func newMachineRoom(t *testing.T, plan roomPlan, seed uint64) *machineRoom {
	needNamespaces(t)
	disks := t.TempDir()
	r := &machineRoom{rnd: rand.New(rand.NewPCG(seed, 1000)), faultEnded: map[string]time.Time{}}
	for i := range plan.hosts { // The disks are made first, so that they go last.
		h, names := &roomHost{}, []string{"mdt", "ost-a", "ost-b"}
		if i >= plan.replicas {
			names = names[1:]
		}
		for _, name := range names {
			d := newLoopDisk(t, filepath.Join(disks, fmt.Sprintf("%d-%s", i, name)), roomDiskBytes)
			h.disks = append(h.disks, &roomDisk{loopDisk: d, host: h, data: filepath.Join(d.dir, "data")})
		}
		r.servers = append(r.servers, h)
	}
	r.racks = r.servers[:plan.replicas]
	r.furtherHosts = newFurtherHosts(t, disks, plan)
	r.replicaGroup = newEmptyGroup(t, plan.hosts+len(r.furtherHosts)+roomClients+1, roomClients)
	r.opts.extra = map[string]string{"client1": "-o writeback,max_eager_osts=0"}
	for _, h := range r.servers {
		r.addHost(h)
	}
	r.ctl(r.members[0], "set_param", "-P", fmt.Sprint("lod.*.default_copies=", plan.code.Parity+1))
	r.ctl(r.members[0], "set_param", "-P", "mdt.*.trash_enabled=1", "mdt.*.trash_max_age=60", "osc.*.idle_timeout=1", "lod.*.ec_delay=0")
	r.ctl(r.members[0], "set_param", "-P", "rpc.server.max_memory_mb=32", "oss.max_disk_calls=4", "jobid_var=procname_uid")
	r.spare = r.newHost()
	r.addMDTs()
	r.startClients()
	r.spreadDirectories()
	r.lfs(t, "project", "-p", "1", "-s", r.mnt)
	r.lfs(t, "setquota", "-p", "1", "-B", "6G", "-I", "1000000", r.mnt)
	r.load = newRoomLoad(t, r.cluster, r.at[:2], plan.code, seed)
	r.snapshots = &roomSnapshots{machineRoom: r}
	return r
}

func (r *machineRoom) addHost(h *roomHost) {
	h.replicaHost = r.newHost()
	for _, d := range h.disks {
		h.data = append(h.data, d.data)
	}
	data := slices.Index(h.args, "--data")
	h.args = slices.Delete(h.args, data, data+2)
	if h.hasReplica() {
		h.dir = h.disks[0].data
		h.args = append(h.args, "--data", "mdt="+h.dir)
	}
	for _, d := range h.ostDisks() {
		h.args = append(h.args, "--data", "ost="+d.data)
	}
	h.env = append(h.env, "STATE_DIRECTORY="+r.t.TempDir())
	if h.hasReplica() {
		r.startCombined(h.replicaHost)
	} else {
		h.becomeHost("--role=oss")
		h.args = append(h.args, "--mgs", r.memberAddresses())
		h.again(r.t)
		h.said(r.t, "strake is up", 1)
	}
	r.whole()
	r.learnOSTs(h)
}

func (r *machineRoom) memberAddresses() string {
	var addresses []string
	for _, h := range r.members {
		addresses = append(addresses, h.address)
	}
	return strings.Join(addresses, ",")
}

// learnOSTs finds out which OST each disk of a host has.
func (r *machineRoom) learnOSTs(h *roomHost) {
	for line := range strings.Lines(r.ctl(h.replicaHost, "get_param", "-n", "process.targets")) {
		for _, d := range h.ostDisks() {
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
	for _, m := range r.mdts {
		m.whole()
	}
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
