package osp

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"golang.org/x/sync/semaphore"
)

// OSP is one OST as the metadata target sees it.
type OSP struct {
	set         *Set
	index       layout.OSTIndex
	name        string
	remote      Remote
	up          atomic.Bool
	left        atomic.Int64 // when it was lost last, Unix ns
	sick        atomic.Bool  // see Set.SetAway
	givenUp     atomic.Bool  // see SetGivenUp
	maintenance atomic.Bool  // see SetMaintenance
	full        atomic.Bool
	deactivated atomic.Bool           // by the configuration: it is being drained
	off         atomic.Bool           // by an administrator, here: the parameter active
	degraded    atomic.Bool           // by its own word
	barren      atomic.Bool           // it did not make the objects that it was asked for last
	cleaned     atomic.Bool           // orphans are gone, or kept; objects can be made
	doubted     atomic.Bool           // it has connected anew, and has not said yet that it has what was made ahead
	destroyed   atomic.Int64          // when an object was last given up, Unix ns
	space       atomic.Pointer[Space] // nil until it was told
	server      atomic.Pointer[server]
	quotaSerial atomic.Uint64 // as the OST told it at the last connect
	location    atomic.Pointer[Location]
	mirrors     atomic.Bool         // it has wire.FeatureMirror
	combines    atomic.Bool         // it has wire.FeatureErasure
	fetches     atomic.Bool         // it has wire.FeatureFetch
	history     atomic.Bool         // it has wire.FeatureSnapshots
	entered     time.Time           // when the set has heard of it
	came        atomic.Int64        // when it came up last, Unix ns
	moving      *semaphore.Weighted // places for requests of Do
	news        atomic.Uint64       // of the last reply to STATFS
	load        load
	createWake  chan struct{}
	logWake     chan struct{}
	spaceWake   chan struct{} // asks for the OST's space now

	ctx      context.Context // ends with the set's, or when the OST is removed; for the loops
	cancel   context.CancelFunc
	loops    sync.WaitGroup
	reserved atomic.Int64 // objects in Allocations that have not ended

	log      logState // of the log's goroutine
	caught   catching
	presence presence
	proofs   proofState
	poll     pollState

	mu     sync.Mutex
	fence  fence    // guarded by mu
	cursor uint64   // the next precreated id; guarded by mu
	last   uint64   // the last precreated id; guarded by mu
	freed  []uint64 // ids given back; guarded by mu
	top    uint64   // highest id used; guarded by mu
	given  uint64   // ids up to it were out of the pool when the OST last connected; guarded by mu
	batch  uint64   // how many objects the next precreate makes; guarded by mu
	handed uint64   // ids handed out since the start; guarded by mu
	dry    bool     // an Allocate has found no object since the last refill; guarded by mu
	least  uint64   // how many objects an Allocate wants to find at once, until they are made; guarded by mu

	instance      uint64    // guarded by mu
	instanceSince time.Time // guarded by mu
}

// newOSP reads the last used id and makes the connection.
// Precondition: s.mu is held, until the OST is in the list.
func newOSP(s *Set, index layout.OSTIndex, addresses []string) (*OSP, error) {
	o := &OSP{
		set: s, index: index, name: TargetName(s.o.FSName, index), batch: s.o.CreateCount, fence: fence{epoch: s.o.Starts},
		createWake: make(chan struct{}, 1), logWake: make(chan struct{}, 1), spaceWake: make(chan struct{}, 1),
		entered: time.Now(), moving: semaphore.NewWeighted(MoverInFlight),
	}
	o.proofs.wake = make(chan struct{}, 1)
	o.poll.replies = make(chan *wirepb.StatfsReply, 1)
	o.poll.process.Store(new(strings.Join(addresses, ",")))
	o.location.Store(new(s.locations[index]))
	top, err := s.lastUsed(env.New(), index)
	if err != nil {
		return nil, err
	}
	o.left.Store(time.Now().UnixNano()) // Right after a start creates wait for it, as for one that was just lost.
	o.top = max(top, s.early[index])
	o.cursor, o.last = o.top+1, o.top
	o.remote, err = s.o.Connect(index, addresses, Events{
		PrepareConnect: o.prepareConnect, CheckConnect: o.checkConnect, Connected: o.connected, Committed: o.committed, Callback: o.asked,
	})
	return o, err
}

// Index is the OST's index, Name its name.
func (o *OSP) Index() layout.OSTIndex { return o.index }

// Name is the OST's name.
func (o *OSP) Name() string { return o.name }

// switchedOff reports whether new files are to avoid the OST by somebody's will.
func (o *OSP) switchedOff() bool { return o.deactivated.Load() || o.off.Load() }

// State is "up", "degraded", "down", "full" or "deactivated".
func (o *OSP) State() string {
	c := o.candidate()
	switch {
	case !c.usable():
		return c.reason()
	case o.degraded.Load():
		return "degraded"
	}
	return "up"
}

// Space is the OST's space as it last told it; false if it never did.
func (o *OSP) Space() (Space, bool) {
	if s := o.space.Load(); s != nil {
		return *s, true
	}
	return Space{}, false
}

// AskSpace asks the OST for its space now. It waits until ctx ends.
func (o *OSP) AskSpace(ctx context.Context) (Space, error) {
	var r wirepb.StatfsReply
	err := o.do(ctx, &rpc.Request{Op: wire.OpStatfs, Reply: &r})
	wake(o.spaceWake) // So that an OST which has room again takes new files at once.
	return Space{TotalBytes: r.TotalBytes, FreeBytes: r.FreeBytes, AvailBytes: r.AvailBytes, Inodes: r.Inodes, FreeInodes: r.FreeInodes}, err
}

func (o *OSP) connected(r *wirepb.ConnectReply) {
	o.doubt()
	o.mu.Lock()
	if o.instance != r.GetInstance() {
		o.instance, o.instanceSince = r.GetInstance(), time.Now()
	}
	o.mu.Unlock()
	o.combines.Store(wire.Features(r.GetFeatures()).Has(wire.FeatureErasure))
	o.mirrors.Store(wire.Features(r.GetFeatures()).Has(wire.FeatureMirror))
	o.fetches.Store(wire.Features(r.GetFeatures()).Has(wire.FeatureFetch))
	o.history.Store(wire.Features(r.GetFeatures()).Has(wire.FeatureSnapshots))
	o.poll.connected(r)
	o.came.Store(time.Now().UnixNano())
	o.setUp(!o.sick.Load())
	o.set.notify()
	wake(o.createWake)
	wake(o.logWake)
	wake(o.proofs.wake)
	if o.set.o.Introduce != nil {
		o.set.o.Introduce(o)
	}
}

func (o *OSP) committed(wire.Transno) { wake(o.logWake) }

// connecter is a Remote that must be told to connect, as an rpc.Import.
type connecter interface {
	Connect(ctx context.Context) error
}

// start runs the loops until the set's context ends.
func (o *OSP) start() {
	o.ctx, o.cancel = context.WithCancel(o.set.ctx)
	o.set.startOnce.Do(o.set.startLoops)
	o.register()
	if c, ok := o.remote.(connecter); ok {
		o.loops.Go(func() { o.connectLoop(c) })
	}
	o.loops.Go(o.statfsLoop)
	for _, loop := range []func(){o.createLoop, o.logLoop} {
		o.loops.Go(func() {
			if o.passes(o.set.mayDestroy) { // Both destroy objects.
				loop()
			}
		})
	}
	o.loops.Go(o.proveLoop)
	o.set.done.Go(o.loops.Wait)
}

// retryEvery is the pause after an OST has refused something.
const retryEvery = time.Second

// pause waits for d; false if the set closes first.
func (o *OSP) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-o.ctx.Done():
		return false
	}
}

// connectLoop connects for the first time; afterwards the import reconnects by itself.
func (o *OSP) connectLoop(c connecter) {
	if o.set.savePositions(o.ctx) != nil { // An OST must not hear of an incarnation that a crash could undo.
		return
	}
	for {
		err := c.Connect(o.ctx)
		if err == nil || o.ctx.Err() != nil {
			return
		}
		o.set.o.Log.Warn("connecting to an OST", "ost", o.name, "err", err)
		if !o.pause(retryEvery) {
			return
		}
	}
}

// stater is a Remote that knows its connection, as an rpc.Import.
type stater interface {
	State() rpc.State
}

// answerMin is the least time that a connected OST has to answer before it counts as down: a busy one is not down.
const answerMin = 3 * time.Second

// down notes that the OST does not answer.
func (o *OSP) down(why error) {
	if o.up.Load() {
		o.left.Store(time.Now().UnixNano()) // First, so that Status never shows the time of an earlier loss.
		o.setUp(false)
		o.set.o.Log.Warn("OST is down: new files avoid it", "ost", o.name, "err", why)
		o.set.notify()
	}
}

// statfsLoop asks for the OST's space, which tells too whether it answers, unless the polls do that.
func (o *OSP) statfsLoop() {
	req := rpc.Request{Op: wire.OpStatfs, Reply: &wirepb.StatfsReply{}}
	for {
		reply := req.Reply.(*wirepb.StatfsReply)
		reply.Reset()
		if s, ok := o.remote.(stater); ok && o.up.Load() && s.State() != rpc.StateFull {
			o.down(fmt.Errorf("the connection is %v", s.State()))
		}
		ctx, cancel := context.WithTimeout(o.ctx, max(answerMin, 3*o.set.o.StatfsEvery))
		err := o.do(ctx, &req)
		cancel()
		if o.ctx.Err() != nil {
			return
		}
		if o.sick.Load() {
			err = errSick
		}
		if err == nil {
			o.tell(reply)
		} else {
			o.down(err)
		}
		if !o.awaitStatfs() {
			return
		}
	}
}

// fullInodes is how few free inodes make an OST full.
const fullInodes = 32

// tell takes in what the OST says of its space.
func (o *OSP) tell(r *wirepb.StatfsReply) {
	told := &Space{
		TotalBytes: r.TotalBytes, FreeBytes: r.FreeBytes, AvailBytes: r.AvailBytes,
		Inodes: r.Inodes, FreeInodes: r.FreeInodes,
	}
	before := o.space.Swap(told)
	if o.news.Swap(r.News) != r.News || before == nil {
		o.set.notify()
	}
	if o.degraded.Swap(r.Degraded) != r.Degraded {
		o.set.o.Log.Info("OST tells whether new files should avoid it", "ost", o.name, "degraded", r.Degraded)
	}
	was := o.full.Load()
	full := told.Account().IsFull(was) || r.FreeInodes < fullInodes
	o.full.Store(full)
	if full && !was {
		o.set.o.Log.Warn("OST is full: new files avoid it", "ost", o.name, "avail_bytes", r.AvailBytes, "free_inodes", r.FreeInodes)
	}
	if full {
		// Space comes back only when unlinks are on disk: hasten them.
		o.set.o.Device.Hasten(o.set.o.Device.Last())
	}
	if !o.up.Load() {
		o.came.Store(time.Now().UnixNano())
	}
	wasUp := o.setUp(true)
	if !wasUp && o.set.o.Introduce != nil { // It has missed changes of limits, even if its connection has lasted.
		o.set.o.Introduce(o)
	}
	if !wasUp || full != was {
		o.set.notify()
		wake(o.createWake)
		wake(o.logWake) // What came while it was down has been passed over.
	}
}

// refused notes that the OST could not make objects.
func (o *OSP) refused(err error) {
	if errors.Is(err, status.NoSpace) && !o.full.Swap(true) {
		o.set.notify()
	}
}

// figures is the path of the OST's figures.
func (o *OSP) figures() string {
	return "osp." + o.name + "-osc-" + o.set.o.Name[max(len(o.set.o.Name)-7, 0):]
}

// register enters the figures under the names that the field's osp has.
func (o *OSP) register() {
	r := o.set.o.Stats
	if r == nil {
		return
	}
	base := o.figures()
	locked := func(f func() uint64) func() int64 {
		return func() int64 {
			o.mu.Lock()
			defer o.mu.Unlock()
			return int64(f())
		}
	}
	r.Func(base+".prealloc_next_id", "Next object id to be used.", locked(func() uint64 { return o.cursor }))
	r.Func(base+".prealloc_last_id", "Last object id made ahead.", locked(func() uint64 { return o.last }))
	r.Func(base+".create_count", "Objects made ahead per batch.", locked(func() uint64 { return o.batch }))
	r.Func(base+".destroys_in_flight", "Objects whose destroy the OST has not committed.", o.log.sentCount.Load)
	r.Param(base+".active", "1, or 0 when new files take no objects on the OST.", func() string {
		if o.off.Load() {
			return "0"
		}
		return "1"
	}, func(text string) error {
		on, err := rpc.ParseSwitch(text)
		if err == nil && o.off.Swap(!on) == on {
			o.set.o.Log.Info("OST is switched for new files", "ost", o.name, "active", on)
			o.set.notify()
			wake(o.createWake)
		}
		return err
	})
	r.Text(base+".state", "up, degraded, down, full or deactivated.", o.State)
}
