package osp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// Remote is an OST as the set reaches it; *rpc.Import is one.
type Remote interface {
	Do(ctx context.Context, r *rpc.Request) error
	LastCommitted() wire.Transno
	Instance() uint64
	SetAddresses(a []string)
	Close(ctx context.Context) error
}

// Events are what a Remote tells its owner. None of them waits.
type Events struct {
	// PrepareConnect and CheckConnect are those of rpc.ImportOptions. A Remote that does not call them is not fenced.
	PrepareConnect func(r *wirepb.ConnectRequest)
	CheckConnect   func(r *wirepb.ConnectReply) error

	Connected func(r *wirepb.ConnectReply)
	Committed func(wire.Transno)
	// Callback serves what the OST asks; it may wait.
	Callback func(e *env.Env, c *rpc.Call) error
}

// Options of a Set.
type Options struct {
	// Device is the metadata target's; Tables says where Specs stands in it.
	Device store.Device
	Tables Tables
	// Group is the metadata target's index: the group of its objects.
	Group  uint32
	FSName string
	// Name is the metadata target's, "strake-MDT0000"; Peer says who that is, for people.
	Name, Peer string
	UUID       [16]byte
	Transport  rpc.Transport
	Log        *slog.Logger
	// Stats may be nil.
	Stats *stats.Registry

	// Starts is the device's start count, which must be durable. It is the epoch by which OSTs fence earlier starts; 0 states none.
	Starts uint64
	// Alone reports whether the MDT is unreplicated; nil: it is. Only then does it use OSTs without the fence, and raise its epoch above that
	// of an OST which has not accepted it yet. It must not wait.
	Alone func() bool
	// Superseded is called each time that an OST refuses a replicated MDT because of its epoch. It may be nil, and must not wait.
	Superseded func(ost string)
	// Proving may be nil: outdated data directories then go unnoticed.
	Proving *Proving

	// CreateCount is the first batch of objects made ahead, CreateMax the largest; 0 is 32 and 20,000.
	CreateCount, CreateMax uint64
	// StatfsEvery is how often an OST is asked for its space; 0 is a second. An OST is down when its connection is lost,
	// or when it does not answer for three times as long and at least for answerMin.
	StatfsEvery time.Duration
	// WaitLimit is how long Allocate waits for objects; 0 is 30 s.
	WaitLimit time.Duration
	// Connect makes the Remote of an OST; nil makes an rpc.Import.
	Connect func(index layout.OSTIndex, addresses []string, ev Events) (Remote, error)
	// Ask answers an OST that needs more of an id's limit, Introduce is called when an OST was connected anew; nil: there are no limits.
	Ask       func(ctx context.Context, ost uint32, m *wirepb.QuotaAsk, r *wirepb.QuotaAskReply) error
	Introduce func(*OSP)
	// Purgeable, which may be nil, gives an OST's space.Account.Purgeable. It must not wait.
	Purgeable func(layout.OSTIndex) uint64
	// Reclaim, which may be nil, answers a full OST that needs availBytes.
	Reclaim func(ctx context.Context, o *OSP, availBytes uint64) error
	// Claim lets files take their objects from the kept ranges before Settle ends these. Unless it refuses, it calls
	// settle for each range that can be settled, with the sorted ids in it that files list. nil: files list none.
	Claim func(ctx context.Context, destroy bool, settle func(r Kept, used []uint64) error) error
	// Rand draws the random numbers of the choice; nil is math/rand/v2.
	Rand func() uint64
}

// Set is the OSTs of a file system as one metadata target sees them. It implements Pool. Make it with New.
type Set struct {
	o      Options
	plain  layout.Layout
	ctx    context.Context // ends with Close; for the loops, which are goroutines of the set
	cancel context.CancelFunc
	done   sync.WaitGroup
	osts   atomic.Pointer[[]*OSP] // sorted by index; replaced whole
	whole  ostPool
	pools  atomic.Pointer[map[string]*ostPool] // by name; replaced whole
	given  atomic.Uint64                       // stripes given out, the clock of loads
	policy policy
	// recovered is closed when recovery has ended.
	recovered   chan struct{}
	recoverOnce sync.Once
	commits     chan struct{} // wakes dispatchLogs; capacity 1
	// startOnce runs startLoops with the first OST. mayDestroy and mayProve are closed when the OSTs have had their chance to refuse this MDT.
	startOnce            sync.Once
	mayDestroy, mayProve chan struct{}
	allocations          sync.Pool
	// owed counts what transactions have left for OSTs to do; caught is how much of it CatchUp has seen done.
	owed, caught atomic.Uint64
	// degradedAt is when noteDegraded has last told of it, Unix ns.
	degradedAt atomic.Int64
	// positions is nil without Options.Proving. confirmed and refused are what the OSTs have made of this MDT.
	positions          *positions
	confirmed, refused atomic.Bool
	// contradicted says that an OST has seen a later MDT, or serves another.
	contradicted atomic.Bool
	complete     atomic.Bool // see Configured

	// changedMu is not mu, because a permanent value is applied, and announced, while an OST is entered.
	changedMu sync.Mutex
	changed   chan struct{} // closed when an OST got objects or changed its state; nil with nobody waiting; guarded by changedMu

	mu      sync.Mutex
	closed  bool               // guarded by mu
	keep    keeper             // after a restore; guarded by mu
	servers map[string]*server // by host; guarded by mu
	// early are the highest ids that replays use, of OSTs that were not known then; guarded by mu
	early     map[layout.OSTIndex]uint64
	locations map[layout.OSTIndex]Location // guarded by mu
}

// New makes a set without OSTs. Call it before the device's first publish.
func New(o Options) *Set {
	o.CreateCount = cmp.Or(o.CreateCount, 32)
	o.CreateMax = cmp.Or(o.CreateMax, 20000)
	o.StatfsEvery = cmp.Or(o.StatfsEvery, time.Second)
	o.WaitLimit = cmp.Or(o.WaitLimit, 30*time.Second)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Rand == nil {
		o.Rand = rand.Uint64
	}
	s := &Set{
		o: o, plain: layout.Plain(1, layout.StripeSizeDefault), recovered: make(chan struct{}), servers: make(map[string]*server),
		early: make(map[layout.OSTIndex]uint64), locations: make(map[layout.OSTIndex]Location),
		mayDestroy: make(chan struct{}), mayProve: make(chan struct{}), commits: make(chan struct{}, 1),
	}
	if o.Connect == nil {
		s.o.Connect = s.dial
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.osts.Store(&[]*OSP{})
	s.pools.Store(&map[string]*ostPool{})
	s.whole.ring.Store(&ring{})
	s.policy.init()
	s.registerPolicy()
	s.keep.bad = errors.Join(s.loadKept(), s.startProving())
	o.Device.OnCommitted(func(store.Transno) { wake(s.commits) })
	return s
}

// startLoops starts what runs once for all OSTs. Each look at the verdicts takes time in proportion to the OSTs, so their loops share it.
func (s *Set) startLoops() {
	s.done.Go(s.pollLoop)
	s.done.Go(s.dispatchLogs)
	s.done.Go(func() {
		if s.AwaitConfirmed(s.ctx) {
			close(s.mayDestroy)
		}
	})
	s.done.Go(func() {
		if s.awaitOSTs(s.ctx, false) {
			close(s.mayProve)
		}
	})
}

// Verify returns an error if the records that tell which objects are in use cannot be read. No OST may be used then: it would be told to
// destroy the objects of files.
func (s *Set) Verify() error {
	s.mu.Lock()
	bad := s.keep.bad
	s.mu.Unlock()
	return errors.Join(bad, s.o.Device.Scan(env.New(), s.o.Tables.LastUsed, nil, nil, func(_, _ []byte) bool { return true }))
}

// wake leaves one token for a loop.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// dial is the default of Options.Connect: an import that keeps trying until it is closed.
func (s *Set) dial(index layout.OSTIndex, addresses []string, ev Events) (Remote, error) {
	return rpc.NewImport(rpc.ImportOptions{
		Transport: s.o.Transport, Addresses: addresses, FSName: s.o.FSName, Target: TargetName(s.o.FSName, index),
		UUID: s.o.UUID, Peer: s.o.Peer, Kind: rpc.KindMDT, MDT: s.o.Group, Log: s.o.Log, Stats: s.o.Stats,
		Features: wire.FeatureMirror, MaxInFlight: MoverInFlight + ownInFlight,
		OnConnect: ev.Connected, OnCommitted: ev.Committed, Callback: ev.Callback, PrepareConnect: ev.PrepareConnect, CheckConnect: ev.CheckConnect,
	})
}

// TargetName is the name of an OST of a file system.
func TargetName(fsname string, index layout.OSTIndex) string {
	return fmt.Sprintf("%s-OST%04x", fsname, uint32(index))
}

func (s *Set) list() []*OSP { return *s.osts.Load() }

// find returns the OST of an index, nil if there is none.
func (s *Set) find(index layout.OSTIndex) *OSP {
	all := s.list()
	if int(index) < len(all) && all[index].index == index {
		return all[index] // The usual case: indices without gaps.
	}
	if i, found := slices.BinarySearchFunc(all, index, compareIndex); found {
		return all[i]
	}
	return nil
}

func compareIndex(o *OSP, index layout.OSTIndex) int { return cmp.Compare(o.index, index) }

// RecoveryEnded lets the set clean up orphans and make objects. Call it once every replayed create has come; the objects
// above the highest id used then are destroyed if they are empty, and kept otherwise.
func (s *Set) RecoveryEnded() {
	s.recoverOnce.Do(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.keep.bad = errors.Join(s.keep.bad, s.loadKept()) // Replays have changed the table.
		close(s.recovered)
	})
}

// watch returns a channel that is closed at the next change. Call it before looking at the state.
func (s *Set) watch() <-chan struct{} {
	s.changedMu.Lock()
	defer s.changedMu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// notify follows a change. The caller may hold Set.mu.
func (s *Set) notify() {
	s.changedMu.Lock()
	defer s.changedMu.Unlock()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// Close ends the loops and the connections. Logs stay on disk for the next start.
func (s *Set) Close(ctx context.Context) error {
	s.saveLastPositions(ctx)
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancel()
	s.done.Wait()
	all := s.list()
	errs := make([]error, len(all))
	var closing sync.WaitGroup
	for i, o := range all {
		closing.Go(func() { errs[i] = o.disconnect(ctx) }) // One that does not answer takes its time alone.
	}
	closing.Wait()
	return errors.Join(errs...)
}

// disconnectTime bounds the wait for the reply to DISCONNECT: a silent OST must not delay the MDT's successor.
const disconnectTime = 200 * time.Millisecond

// disconnect closes the connection. An export that stays behind is ended by the MDT's next start, or by the OST in time.
func (o *OSP) disconnect(ctx context.Context) error {
	bye, cancel := context.WithTimeout(ctx, disconnectTime)
	defer cancel()
	if o.set.o.Device.Err() != nil {
		cancel()
	}
	if err := o.remote.Close(bye); bye.Err() == nil {
		return err
	}
	return nil
}

// Space is the sum over the OSTs that have told theirs.
type Space struct {
	TotalBytes, FreeBytes, AvailBytes uint64
	Inodes, FreeInodes                uint64
}

// Statfs sums the space of the OSTs that are not deactivated, as they last told it.
func (s *Set) Statfs() Space {
	var sum Space
	for _, o := range s.list() {
		if f := o.space.Load(); f != nil && !o.switchedOff() {
			sum.TotalBytes += f.TotalBytes
			sum.FreeBytes += f.FreeBytes
			sum.AvailBytes += f.AvailBytes
			sum.Inodes += f.Inodes
			sum.FreeInodes += f.FreeInodes
		}
	}
	return sum
}

// OSTs returns the OSTs, sorted by index. The slice is shared: do not change it.
func (s *Set) OSTs() []*OSP { return s.list() }

// AnyDown reports whether an OST is down that nobody has deactivated.
func (s *Set) AnyDown() bool {
	return slices.ContainsFunc(s.list(), func(o *OSP) bool { return o.State() == "down" })
}

// Ready waits until every active OST has reported its space and has objects, or is full; until ctx ends.
// New files pass over an OST that has not reported its space yet.
func (s *Set) Ready(ctx context.Context) error {
	for {
		changed := s.watch()
		waits := ""
		for _, o := range s.list() {
			_, reported := o.Space()
			if c := o.candidate(); !c.Deactivated && (!c.Up || !reported || c.Ready == 0 && !c.Full) {
				waits = o.name
			}
		}
		if waits == "" {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("osp: %s is not ready: %w", waits, ctx.Err())
		}
	}
}
