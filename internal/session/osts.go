package session

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// ostInFlight is the default of osc.*.max_rpcs_in_flight. Small requests need that many to hide a network's delay, and large ones are
// bounded by their bytes.
const ostInFlight = 64

// connsPerPeer is the default of osc.*.conns_per_peer.
const connsPerPeer = 4

// ost is the connection to one OST.
type ost struct {
	imp  *rpc.Import
	osc  *osc.OSC
	name string
	// fsUUID is that of the configuration which named the OST.
	fsUUID string
	// stopConnecting ends the wait for the first connect.
	stopConnecting context.CancelFunc
	// addresses are those of its server. guarded by ostSet.mu
	addresses []string
}

// ostSet keeps a connection to each OST of the configuration. Safe for concurrent use.
type ostSet struct {
	dialer dialer
	log    *slog.Logger
	cache  *osc.Cache
	// replayed is that of osc.Options.
	replayed func([]fid.FID)
	data     *lov.Set

	// life ends with stopConnecting, which waits for the goroutines in connecting.
	life       context.Context
	end        context.CancelFunc
	connecting sync.WaitGroup

	mu      sync.Mutex
	byIndex map[uint32]*ost // guarded by mu
}

func newOSTSet(d dialer, cache *osc.Cache, replayed func([]fid.FID)) *ostSet {
	s := &ostSet{dialer: d, log: d.common.Log, cache: cache, replayed: replayed, data: lov.NewSet(), byIndex: map[uint32]*ost{}}
	s.life, s.end = context.WithCancel(context.Background())
	return s
}

// apply follows a configuration: it adds new OSTs, drops removed ones, and reconnects at once to those that have moved or restarted.
func (s *ostSet) apply(c *wirepb.Config) {
	for _, t := range c.Targets {
		if t.Kind != mgc.KindOST {
			continue
		}
		if err := s.applyTarget(t, c.FsUuid); err != nil {
			s.log.Error("OST cannot be used", "target", string(t.Name), "err", err)
		}
	}
	s.dropRemoved(c)
}

func (s *ostSet) applyTarget(t *wirepb.Target, fsUUID []byte) error {
	addresses := s.dialer.addresses(t)
	if len(addresses) == 0 && s.dialer.ownPipe != "" {
		// This process has started without the OST, which is down like any other until it registers.
		addresses = []string{s.dialer.ownPipe}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return nil
	}
	if known := s.byIndex[t.Index]; known != nil {
		known.addresses = addresses
		known.imp.SetAddresses(addresses)
		known.imp.NewInstance(t.Instance)
		known.osc.SetAway(t.Away)
		return nil
	}
	o, err := s.newOST(t, addresses)
	if err != nil {
		return err
	}
	o.fsUUID = string(fsUUID)
	o.osc.SetAway(t.Away)
	s.byIndex[t.Index] = o
	s.data.Add(o.osc)
	ctx, cancel := context.WithCancel(s.life)
	o.stopConnecting = cancel
	s.connecting.Go(func() { s.connect(ctx, o) })
	return nil
}

func (s *ostSet) newOST(t *wirepb.Target, addresses []string) (*ost, error) {
	o := &ost{name: string(t.Name), addresses: addresses}
	options := s.dialer.importOptions(o.name, addresses)
	options.Bulk = true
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
		Locks:       &osc.LockOptions{Seed: newSeed(), Lease: o.imp.LeasedUntil},
		Replayed:    s.replayed,
		MaxInFlight: ostInFlight,
		Neighbours:  func() []*osc.OSC { return s.neighboursOf(o) },
		Log:         s.log, Stats: options.Stats,
	})
	return o, nil
}

// connect makes the first connect, for as long as that takes. Afterwards the import reconnects by itself.
func (s *ostSet) connect(ctx context.Context, o *ost) {
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		err := o.imp.Connect(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		s.log.Warn("OST does not answer, trying again", "target", o.name, "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// neighboursOf lists the OSCs of the other OSTs at an OST's addresses.
func (s *ostSet) neighboursOf(o *ost) (list []*osc.OSC) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.byIndex {
		if other != o && slices.Equal(other.addresses, o.addresses) {
			list = append(list, other.osc)
		}
	}
	return list
}

// importOf returns nil for an OST that the set does not have.
func (s *ostSet) importOf(index uint32) *rpc.Import {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.byIndex[index]; o != nil {
		return o.imp
	}
	return nil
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
	for index, o := range s.byIndex {
		if !listed[index] && o.fsUUID == string(c.FsUuid) {
			delete(s.byIndex, index)
			s.data.Remove(layout.OSTIndex(index))
			removed = append(removed, o)
		}
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.life, removalTime)
	defer cancel()
	for _, o := range removed {
		o.stopConnecting()
		_ = o.osc.Close(ctx) // What is not written there belongs to no file.
		_ = o.imp.Close(ctx)
		if registry := s.dialer.common.Stats; registry != nil {
			registry.Unregister("osc." + o.name + "-osc") // The import's statistics.
		}
		s.log.Info("OST was removed from the file system", "target", o.name)
	}
}

// stopConnecting gives up the OSTs that have never replied, and makes apply add no more.
func (s *ostSet) stopConnecting() {
	s.end()
	s.connecting.Wait()
}

// close writes dirty data back until flush ends, and disconnects until ctx ends. Precondition: stopConnecting has returned.
func (s *ostSet) close(ctx, flush context.Context) error {
	s.mu.Lock()
	all := s.byIndex
	s.byIndex = nil
	s.mu.Unlock()
	var errs []error
	for _, o := range all {
		errs = append(errs, o.osc.Close(flush))
	}
	errs = append(errs, s.data.Close(ctx))
	closed := make(chan error)
	for _, o := range all { // In parallel, or silent OSTs would use up the time of the other targets.
		go func() { closed <- o.imp.Close(ctx) }()
	}
	for range all {
		errs = append(errs, <-closed)
	}
	return errors.Join(errs...)
}
