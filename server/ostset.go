package server

import (
	"log/slog"
	"sync"

	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/server/target"
)

// ostSet has the OSTs of a node. It starts them together (oststart.go) or singly (swap.go), in the steps of oss.go,
// takes them offline (ostdir.go), and reports them to the MGS (report.go).
type ostSet struct {
	config *config.Config
	domain string // their failure domain
	log    *slog.Logger
	stats  *stats.Registry
	events *targetEvents
	jobs   *admin.Jobs
	// lifetime is the node's, and started is closed when its start has succeeded.
	lifetime *lifetime
	started  <-chan struct{}

	// What an OST is opened and registered with. link is set before any is opened.
	disks   *hostDisks
	devices *devices
	trust   *trust
	link    *mgsLink
	net     *rpc.Network

	// What all targets of the process share.
	locks      *lockd.Shared
	memory     *target.Budget
	diskLimit  *ost.DiskLimit
	guard      *nodemap.Guard
	failPoints *failpoint.Set
	// near lets clients of this host read object files directly. Reads that are to fail, or to cross a simulated network, may not.
	near bool

	// serve offers a target to requests, or with nil withdraws it. cut closes the connections that have passed a gate.
	serve func(name string, t rpc.Target)
	cut   func(rpc.Gate)
	// shareSpace is called when an OST has come or gone.
	shareSpace  func(*wirepb.Config)
	newScrubber func(*stats.Registry, scrubbed, scrubbedDevice) (*scrub.Scrubber, error)

	dirs []*ostDir
	// first names a node without an MDT for as long as it runs. startAll sets it.
	first string

	mu     sync.Mutex
	opened map[string]*oss // the newest start of each OST, by UUID; guarded by mu
}

func (n *Node) newOSTSet(domain string) *ostSet {
	set := &ostSet{
		config: &n.o.Config, domain: domain, log: n.log, stats: n.o.Stats, events: n.events, jobs: n.o.AdminJobs,
		lifetime: &n.lifetime, started: n.started,
		disks: n.disks, devices: n.devices, trust: &n.trust, net: n.net,
		locks: n.locks, memory: n.objects, guard: n.nodemaps.guard, failPoints: n.o.FailPoints,
		near:  n.o.FailPoints == nil && n.o.Machine.Network == nil,
		serve: n.serve, cut: n.rpc.Cut, shareSpace: n.shareSpace, newScrubber: n.newScrubber,
		opened: map[string]*oss{}, diskLimit: ost.NewDiskLimit(),
	}
	if set.config.OSTs() > 0 {
		set.diskLimit.Register(set.stats)
	}
	for _, t := range set.config.Targets {
		if t.Kind == config.OST {
			set.dirs = append(set.dirs, &ostDir{dir: t.Dir})
		}
	}
	return set
}

// addressesOf returns the addresses at which this process can reach a target, by the newest configuration that it has.
func (set *ostSet) addressesOf(name string) []string {
	for _, t := range set.link.mgc.Last().GetTargets() {
		if string(t.Name) == name {
			return reachableAddresses(set.net, t)
		}
	}
	return nil
}

// neighbour is that of ost.Options.
func (set *ostSet) neighbour(index uint32) *ost.OST {
	for _, d := range set.dirs {
		if o := d.online.Load(); o != nil && o.index == index && o.Pass() {
			return o.ost
		}
	}
	return nil
}
