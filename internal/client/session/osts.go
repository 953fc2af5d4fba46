package session

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// ostInFlight is the default of osc.*.max_rpcs_in_flight. Small requests need that many to hide a network's delay, and large ones are
// bounded by their bytes.
const ostInFlight = 64

// connsPerPeer is the default of osc.*.conns_per_peer.
const connsPerPeer = 4

// ost is the import and the OSC of one OST.
type ost struct {
	imp  *rpc.Import
	osc  *osc.OSC
	name string
	// addresses are those of its server. guarded by ostSet.mu
	addresses []string

	idleTimeout atomic.Int64 // the parameter, in nanoseconds
	clock       idleClock    // of ostSet.tend
}

// listing is an OST of the configuration.
type listing struct {
	target *wirepb.Target
	// fsUUID is that of the configuration which has first named the OST.
	fsUUID []byte
	// unusable is the target for which no import could be made. That is tried again when it has changed.
	unusable *wirepb.Target
}

// ostSet follows the OSTs of the configuration, and is the lov.Source of their OSCs. Safe for concurrent use.
type ostSet struct {
	dialer dialer
	log    *slog.Logger
	cache  *osc.Cache
	// replayed is that of osc.Options.
	replayed func([]fid.FID)
	// mdtReports tells whether the MDT has wire.FeatureOSTSpace.
	mdtReports func() bool
	data       *lov.Set

	eagerMax atomic.Int64 // the parameter max_eager_osts
	onDemand atomic.Bool  // changed under mu
	lost     atomic.Int64 // the calls of osc.Options.Lost
	lifts    atomic.Int32 // the calls of Session.LiftLimits that are in force

	// life ends with stop, which waits for the goroutine in tending.
	life    context.Context
	end     context.CancelFunc
	tending sync.WaitGroup

	mu       sync.Mutex
	listed   map[uint32]listing // guarded by mu
	byIndex  map[uint32]*ost    // those of listed that have an OSC; guarded by mu
	expected int                // what the cache has been told by Expect; guarded by mu
}

func newOSTSet(d dialer, cache *osc.Cache, replayed func([]fid.FID), mdtReports func() bool) *ostSet {
	s := &ostSet{
		dialer: d, log: d.common.Log, cache: cache, replayed: replayed, mdtReports: mdtReports, data: lov.NewSet(),
		listed: map[uint32]listing{}, byIndex: map[uint32]*ost{},
	}
	s.life, s.end = context.WithCancel(context.Background())
	s.data.SetSource(s)
	return s
}

// apply follows a configuration: it enters new OSTs, drops removed ones, and reconnects at once to those that have moved or restarted.
func (s *ostSet) apply(c *wirepb.Config) {
	s.mu.Lock()
	for _, t := range c.Targets {
		if t.Kind == mgc.KindOST {
			s.listLocked(t, c.FsUuid)
		}
	}
	s.mu.Unlock()
	s.dropRemoved(c)
	s.review()
}

func (s *ostSet) listLocked(t *wirepb.Target, fsUUID []byte) {
	l, known := s.listed[t.Index]
	if !known {
		l.fsUUID = fsUUID
	}
	if l.target == t { // A configuration shares with the one before what has not changed.
		return
	}
	l.target = t
	s.listed[t.Index] = l
	if o := s.byIndex[t.Index]; o != nil {
		o.addresses = s.addressesOf(t)
		o.imp.SetAddresses(o.addresses)
		o.imp.NewInstance(t.Instance)
		o.osc.SetAway(t.Away)
	}
}

func (s *ostSet) addressesOf(t *wirepb.Target) []string {
	addresses := s.dialer.addresses(t)
	if len(addresses) == 0 && s.dialer.ownPipe != "" {
		// This process has started without the OST, which is down like any other until it registers.
		return []string{s.dialer.ownPipe}
	}
	return addresses
}

// Open implements lov.Source.
func (s *ostSet) Open(index layout.OSTIndex) *osc.OSC {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.openLocked(uint32(index))
	if o == nil {
		return nil
	}
	s.expectLocked()
	return o.osc
}

// OpenAll implements lov.Source.
func (s *ostSet) OpenAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openAllLocked()
	s.expectLocked()
}

func (s *ostSet) openAllLocked() {
	if len(s.byIndex) == len(s.listed) {
		return
	}
	for index := range s.listed {
		s.openLocked(index)
	}
}

// openLocked gives an OST its import and OSC, unless it has them. It returns nil for one that is not listed or cannot be used.
func (s *ostSet) openLocked(index uint32) *ost {
	if o := s.byIndex[index]; o != nil {
		return o
	}
	l, known := s.listed[index]
	if !known || l.unusable == l.target || s.life.Err() != nil {
		return nil
	}
	o, err := s.newOST(l.target, s.addressesOf(l.target))
	if err != nil {
		s.log.Error("OST cannot be used", "target", string(l.target.Name), "err", err)
		l.unusable = l.target
		s.listed[index] = l
		return nil
	}
	o.osc.SetAway(l.target.Away)
	if !s.onDemand.Load() {
		o.imp.Start()
	}
	s.byIndex[index] = o
	s.data.Add(o.osc)
	return o
}

func (s *ostSet) newOST(t *wirepb.Target, addresses []string) (*ost, error) {
	o := &ost{name: string(t.Name), addresses: addresses}
	options := s.dialer.importOptions(o.name, addresses)
	options.Bulk = true
	options.OnDemand = true
	options.Features = wire.FeatureSums | wire.FeatureMirror
	options.OnConnect = func(r *wirepb.ConnectReply) { o.osc.Connected(r) }
	options.ReplayMore = func(ctx context.Context, r *rpc.Recovery, after wire.Transno) error {
		return o.osc.Replay(ctx, r, after)
	}
	options.Restore = func(ctx context.Context, r *rpc.Recovery) error { return o.osc.Restore(ctx, r) }
	options.OnCommitted = func(n wire.Transno) { o.osc.Committed(n) }
	options.Callback = func(e *env.Env, c *rpc.Call) error { return o.osc.Callback(e, c) }
	var err error
	o.imp, err = rpc.NewImport(options)
	if err != nil {
		return nil, err
	}
	o.imp.SetConnsPerPeer(connsPerPeer)
	o.osc = osc.New(osc.Options{
		Import: o.imp, Index: layout.OSTIndex(t.Index), Name: s.dialer.statsName(o.name), Cache: s.cache,
		Locks:       &osc.LockOptions{Seed: newSeed(), Lease: o.lease, KeptWaiting: s.keptWaiting},
		Replayed:    s.replayed,
		Lost:        func() { s.lost.Add(1) },
		Unpaced:     func() bool { return s.lifts.Load() > 0 },
		MaxInFlight: ostInFlight,
		Neighbours:  func() []*osc.OSC { return s.neighboursOf(o) },
		Log:         s.log, Stats: options.Stats,

		WriteCapability: s.data.WriteCapability,
	})
	o.idleTimeout.Store(int64(defaultIdleTimeout))
	options.Stats.Number("osc."+stats.Element(o.osc.Name())+"-osc.idle_timeout",
		"Seconds without a request after which a mount that connects on demand disconnects, if it holds nothing there; 0 is never.",
		&o.idleTimeout, stats.Range{Max: 86400, Unit: int64(time.Second)})
	return o, nil
}

// neighboursOf lists the OSCs of the other OSTs at an OST's addresses, but for the idle ones.
func (s *ostSet) neighboursOf(o *ost) (list []*osc.OSC) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.byIndex {
		if other != o && !other.imp.Idle() && slices.Equal(other.addresses, o.addresses) {
			list = append(list, other.osc)
		}
	}
	return list
}

// stateOf is how the tools name the state of the connection to an OST.
func (s *ostSet) stateOf(index uint32) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.byIndex[index]; o != nil {
		return stateOf(o.imp)
	}
	if s.onDemand.Load() {
		return virtual.Idle
	}
	return virtual.Inactive
}

// removalTime bounds the disconnect from an OST that was removed, and may be dead.
const removalTime = 2 * time.Second

// dropRemoved disconnects from the OSTs that the file system does not have any more. The configuration of another file system drops none: its MGS
// may have been started on an empty directory by mistake.
func (s *ostSet) dropRemoved(c *wirepb.Config) {
	listed := make(map[uint32]bool, len(c.Targets))
	for _, t := range c.Targets {
		if t.Kind == mgc.KindOST {
			listed[t.Index] = true
		}
	}
	var removed []*ost
	s.mu.Lock()
	for index, l := range s.listed {
		if listed[index] || !bytes.Equal(l.fsUUID, c.FsUuid) {
			continue
		}
		delete(s.listed, index)
		if o := s.byIndex[index]; o != nil {
			delete(s.byIndex, index)
			s.data.Remove(layout.OSTIndex(index))
			removed = append(removed, o)
		}
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.life, removalTime)
	defer cancel()
	for _, o := range removed {
		_ = o.osc.Close(ctx) // What is not written there belongs to no file.
		_ = o.imp.Close(ctx)
		if registry := s.dialer.common.Stats; registry != nil {
			registry.Unregister("osc." + o.name + "-osc") // The import's statistics.
		}
		s.log.Info("OST was removed from the file system", "target", o.name)
	}
}

// stop makes no more OSCs, and leaves the connections as they are.
func (s *ostSet) stop() {
	s.end()
	s.tending.Wait()
}

// close writes dirty data back until flush ends, and disconnects until ctx ends. Precondition: stop has returned.
func (s *ostSet) close(ctx, flush context.Context) error {
	return s.disconnect(ctx, flush, s.data.Close)
}

// leave is close for a settled process that ends. A drop of pages may be waiting for a held READ, which only the successor answers.
func (s *ostSet) leave(ctx context.Context) error {
	return s.disconnect(ctx, ctx, func(context.Context) error { return nil })
}

// disconnect calls awaitCalls between the end of the OSCs and that of their connections.
func (s *ostSet) disconnect(ctx, flush context.Context, awaitCalls func(context.Context) error) error {
	s.mu.Lock()
	all := s.byIndex
	s.byIndex = nil
	s.listed = nil
	s.expectLocked()
	s.mu.Unlock()
	var errs []error
	closed := make(chan error)
	for _, o := range all { // In parallel, or silent OSTs would use up the time of the other targets.
		go func() { closed <- o.osc.Close(flush) }()
	}
	for range all {
		errs = append(errs, <-closed)
	}
	errs = append(errs, awaitCalls(ctx))
	for _, o := range all {
		go func() { closed <- o.imp.Close(ctx) }()
	}
	for range all {
		errs = append(errs, <-closed)
	}
	return errors.Join(errs...)
}
