package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/watchdog"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/mgs"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// oss is one start of an OST of the node. Its steps are examine, open, checkNotOpen, register and goOnline of ostSet.
type oss struct {
	lifetime lifetime
	stats    *stats.Registry // may be nil
	dataDir  *ostDir
	dir      string
	// patient says that the steps wait for a disk that hangs.
	patient  bool
	began    time.Time
	watchdog *watchdog.Watchdog

	// The steps set these. Others read them only after the step has succeeded, since one that hangs is left running.
	found store.Label // zero for a directory that was not formatted
	name  string
	index uint32
	dev   *boltdev.Device
	ost   *ost.OST
	reported

	// contested says that the MGS has refused the last registration as Busy. Only reportLoop uses it.
	contested bool
	withdrawn atomic.Bool
	closed    chan struct{} // closed when all its files are, and closeErr is set
	closeErr  error
	served    atomic.Bool // goOnline has run
}

// newOSS begins a start. Precondition: the one before has ended.
func newOSS(d *ostDir, r *stats.Registry) *oss {
	o := &oss{stats: r, dataDir: d, dir: d.dir, began: time.Now(), closed: make(chan struct{})}
	o.lifetime.begin()
	o.watchdog = watchdog.New(watchdog.Options{Dir: d.dir, Working: o.working, Written: o.written, Present: o.present})
	d.update(func(s *ostDirState) {
		if s.last != nil {
			s.earlier = slices.DeleteFunc(append(slices.Clone(s.earlier), s.last), (*oss).isClosed)
		}
		s.last = o
	})
	return o
}

func (o *oss) working() uint64 {
	if !o.served.Load() {
		return 0
	}
	return o.dev.Working()
}

func (o *oss) present() error {
	if !o.served.Load() {
		return nil
	}
	return o.dev.CheckPresent()
}

func (o *oss) written() int64 {
	if !o.served.Load() {
		return 0
	}
	return o.ost.WrittenBytes()
}

// Pass implements rpc.Gate. A disk's failure is no reply: clients resend to the next start.
func (o *oss) Pass() bool { return !o.withdrawn.Load() && o.dev.Err() == nil }

// await waits for done, unless ctx ends or the disk hangs.
func (o *oss) await(ctx context.Context, done <-chan struct{}) error {
	tick := time.NewTicker(superviseEvery)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			if o.watchdog.Status().State == watchdog.Hung {
				return errDiskHangs
			}
		}
	}
}

// run runs one step of the start, for as long as await waits.
func (o *oss) run(ctx context.Context, step func(*oss) error) error {
	var result error
	done := make(chan struct{})
	o.lifetime.wait.Go(func() {
		defer close(done)
		result = step(o)
	})
	err := o.await(ctx, done)
	for o.patient && errors.Is(err, errDiskHangs) {
		err = o.await(ctx, done)
	}
	if err != nil {
		return err
	}
	return result
}

// examine looks at the directory and its disk, and changes nothing.
func (set *ostSet) examine(o *oss) (err error) {
	o.found, err = boltdev.Examine(set.devices.checkOptions(o.dir, store.KindOST))
	if err != nil {
		return err
	}
	if err := watchdog.Probe(o.dir); err != nil {
		return fmt.Errorf("data folder %s: %w (repair its disk, or make it writable for this process)", o.dir, err)
	}
	return nil
}

// open formats the directory if it is new.
func (set *ostSet) open(o *oss) (err error) {
	o.dev, err = set.devices.open(o.dir, store.KindOST, ost.Specs())
	if err != nil {
		return err
	}
	o.disk = set.disks.idOf(o.dir)
	return set.trust.keeper.SaveFirst(o.dir) // before the MGS gives a target to this node
}

// register enters the OST at the MGS, and recovers it.
func (set *ostSet) register(o *oss) error {
	return set.registerWithin(o, busyTime-time.Since(o.began)) // Several share one wait.
}

// registerWithin is register with the time for which a refusal as Busy is tried again. It may be repeated after one.
func (set *ostSet) registerWithin(o *oss, patience time.Duration) error {
	label, err := set.link.registerWithin(o.lifetime.ctx, mgc.KindOST, o.dev, patience)
	if err != nil {
		return fmt.Errorf("OST in %s: %w", o.dir, err)
	}
	o.index = uint32(label.Index)
	o.name = mgs.TargetName(label.FSName, mgs.KindOST, o.index)
	o.dataDir.update(func(s *ostDirState) { s.name = o.name })
	o.dev.SetStatsName(o.name)
	set.devices.fails.name(o.dir, o.name)
	o.noteRollback(o.dev)
	o.ost, err = ost.New(o.lifetime.ctx, ost.Options{
		Name: o.name, FSName: label.FSName, Device: o.dev, Log: set.log, Stats: set.stats,
		Locks: lockd.Options{Shared: set.locks}, Memory: set.memory, DiskLimit: set.diskLimit, FailPoints: set.failPoints,
		Near: set.near, AwaitMDT: true, Guard: set.guard, Index: o.index,
		Transport: set.net, AddressesOf: set.addressesOf, Neighbour: set.neighbour,
		Noticed: set.link.noticed, SwitchAccounting: set.config.SwitchAccounting,
	})
	if err != nil {
		return err
	}
	o.dev.SetReplaying(o.ost.Target().Recovering)
	offerCompaction(jobScope{lifetime: &o.lifetime, jobs: set.jobs, params: o.stats}, o.name, o.dev, set.log)
	o.scrub, err = set.newScrubber(o.stats, o.ost, o.dev)
	return err
}

// checkNotOpen refuses a copy of an OST that this process has open, which the MGS would take for the same one.
func (set *ostSet) checkNotOpen(o *oss) error {
	uuid := o.dev.Label().UUID
	set.mu.Lock()
	defer set.mu.Unlock()
	if other := set.opened[uuid]; other != nil && !other.isClosed() {
		return status.Errorf(status.Busy, "%s is a copy of the OST that this server has open in %s: stop that one first, "+
			"or restart the server if its disk hangs", o.dir, other.dir)
	}
	set.opened[uuid] = o
	return nil
}

func (o *oss) isClosed() bool {
	select {
	case <-o.closed:
		return true
	default:
		return false
	}
}

// goOnline does not wait.
func (set *ostSet) goOnline(o *oss) {
	o.served.Store(true)
	o.lifetime.scrubbing.Go(func() { o.scrub.Run(o.lifetime.ctx) })
	o.dataDir.update(func(s *ostDirState) { s.offline = nil })
	o.dataDir.online.Store(o)
	c := set.link.mgc.Last() // Later configurations find the OST online.
	evictRevoked(o.ost.Target(), c)
	set.shareSpace(c)
	set.serve(o.name, &rpc.Gated{Target: o.ost, Gate: o})
	set.lifetime.spawn(func() { set.supervise(o) })
	set.log.Info(o.name+": registered", "dir", o.dir)
}

// close closes what has started, for as long as the disk takes. Precondition: the lifetime has ended.
func (o *oss) close() {
	defer close(o.closed)
	defer o.watchdog.Close()
	if o.served.Load() {
		o.ost.Target().Stop() // First, or it would evict the clients that it has lost while a scrub hangs.
	}
	o.lifetime.wait.Wait()
	o.lifetime.scrubbing.Wait()
	if o.ost != nil {
		o.closeErr = o.ost.Close(context.Background())
	}
	unregisterOST(o.stats, o.name)
	if o.ost != nil {
		o.closeErr = errors.Join(o.closeErr, o.dev.Close())
	} else if o.dev != nil {
		o.closeErr = o.dev.CloseUnused()
	}
}

// unregisterOST removes an OST's parameters and metrics, but not those of this process's connections to it.
func unregisterOST(r *stats.Registry, name string) {
	if r == nil || name == "" {
		return
	}
	for _, prefix := range []string{"obdfilter.", "osd-strake.", "ldlm.namespaces.filter-"} {
		r.Unregister(prefix + name)
	}
}
