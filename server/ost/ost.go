package ost

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/near"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/jobstats"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Options of an OST.
type Options struct {
	// Name is "strake-OST0000"; FSName is the file system's.
	Name, FSName string
	// Device was opened with Specs. The OST does not close it.
	Device store.Device
	Log    *slog.Logger
	// Stats may be nil.
	Stats *stats.Registry

	// CommitEvery is the time from the first change to the commit that covers it; 0 is CommitEveryDefault.
	CommitEvery time.Duration
	// CommitBytes begins a commit early when that much was written since the last one; 0 is 32 MiB. Clients keep all that in memory.
	CommitBytes int64
	// MaxOpen bounds the objects that nobody uses and whose file is kept open; 0 is 2,048: with two OSTs and a mount in one
	// process that stays below the 4,096 files that old systems allow as a hard limit.
	MaxOpen int
	// Memory bounds the object caches of the process; nil: one of this OST's own, for a machine whose memory is not known.
	Memory *target.Budget
	// FreshMax bounds how many fresh objects per group are looked at after a crash; 0 is 65,536.
	FreshMax uint64
	// GrantMax bounds the grant of one export, in bytes; 0 is 1 GiB.
	GrantMax int64
	// EvictAfter is passed to the target; 0 is its default.
	EvictAfter time.Duration
	// ReplayWindow is how long clients have after a restart to hand their locks back; 0 is the target's default, below 0 none.
	ReplayWindow time.Duration
	// HoldTime is how long a hold of an MDT outlives its last request; 0 is 8 s.
	HoldTime time.Duration
	// Noticed is target.Options'.
	Noticed func() bool
	// Locks has what the namespace shares with others of the process, and what tests set; the OST fills in the rest.
	Locks lockd.Options
	// Near hands out object files to clients of this host (package near).
	Near bool
	// Guard is target.Options'. Index is the OST's, which capabilities name.
	Guard *nodemap.Guard
	Index uint32
	// FailPoints may be nil.
	FailPoints *failpoint.Set
	// Accounts follows what ids use; nil is the OST's own book, by which limits go.
	Accounts Accounts
	// SwitchAccounting enters the parameter quota_accounting, for benchmarks.
	SwitchAccounting bool
	// AwaitMDT keeps clients out until the MDT has confirmed that the data directory is current.
	AwaitMDT bool
}

// CommitEveryDefault is how long a client has to keep its copy of what it wrote. A flush each two seconds keeps the host's
// writeback going without turning a stream of small files into a stream of flushes.
const CommitEveryDefault = 2 * time.Second

// OST is one object storage target. Make it with New. It implements rpc.Target.
type OST struct {
	o      Options
	t      *target.Target
	locks  *lockd.Server
	cache  cache
	near   *near.Server // nil: no files are handed out
	space  space
	stats  ostStats
	jobs   *jobstats.Table
	ledger *scrub.Ledger
	source source
	// inspector answers tools.
	inspector target.Inspector
	counting  chan struct{}   // holds one while usage is counted
	fencing   chan struct{}   // holds one while an MDT connects
	ctx       context.Context // ends with Close; for the commit loop
	cancel    context.CancelFunc
	done      sync.WaitGroup

	// Spare memory: of *segment, *pending, *env.Env and *[segmentBytes]byte.
	segments, pendings, nearEnvs, scrubBuffers sync.Pool
	dirtySegments                              atomic.Int64

	limits        limits
	permits       permits
	healing       healing
	offer         offer
	standing      standing
	confirmations *confirmations
	syncBegun     chan struct{} // see reportSyncs; capacity 1
	// mdtPolls counts the MDT's STATFS requests. baselineDue is the uptime from which an idle OST stores a baseline again.
	mdtPolls    atomic.Uint64
	baselineDue atomic.Int64
	// degraded is an administrator's word, or that of a script which watches the disks: new files are to avoid the OST.
	degraded atomic.Bool
	// cachedMiB and readCachedMiB are the parameters write_cache_max_mb and read_cache_max_mb.
	cachedMiB, readCachedMiB atomic.Int64

	start     uint64        // numbers of this start are above it
	seq       atomic.Uint64 // the newest number given
	committed atomic.Uint64 // the newest number on disk with all before it
	flushing  atomic.Uint64 // the newest number that a commit has set out to flush
	dirty     atomic.Int64  // bytes written since the last commit began
	kick      chan struct{} // asks for a commit now
	first     chan struct{} // tells of the first change since a commit

	raised []uint32 // groups whose last id the start has taken from the files

	groupsMu sync.RWMutex
	groups   map[uint32]*group // guarded by groupsMu

	exportsMu sync.Mutex
	exports   map[*lockd.Client]*target.Export // guarded by exportsMu

	commitMu sync.Mutex // held over one commit
	// pubMu is held while a transaction with records or marks is built and published, so that each follows the last. Nothing
	// waits under it.
	pubMu    sync.Mutex
	pubEnv   *env.Env      // guarded by pubMu
	forgotAt store.Transno // of the last removal of records; guarded by pubMu

	activeMu sync.Mutex
	active   []*object // changed in the last commits; each with a reference; guarded by activeMu

	waitMu sync.Mutex
	moved  chan struct{} // closed when committed or failed moved; nil with nobody waiting; guarded by waitMu
	failed error         // why no commit will succeed any more; guarded by waitMu
}

// group is the objects of one metadata target.
type group struct {
	id    uint32
	mu    sync.Mutex    // held while objects are made
	last  atomic.Uint64 // the last id made, and on disk
	fresh atomic.Uint64 // ids in (fresh, last] are hot without a mark
}

// New starts an OST on a device: after a crash it looks at the objects that were hot and puts their records right. It
// waits for the disk, until ctx ends. Close it before the device.
func New(ctx context.Context, o Options) (*OST, error) {
	s, err := open(o)
	if err != nil {
		return nil, fmt.Errorf("ost: %s: %w", o.Name, err)
	}
	o = s.o
	s.jobs = jobstats.New(jobOps())
	if o.Stats != nil {
		s.jobs.Register(o.Stats, "obdfilter."+o.Name, "ost", o.Name)
	}
	s.inspector = target.Inspector{KV: o.Device, Tables: target.NamesOf(Specs(), "reply_slots"), Stat: func(group uint32, ids []uint64,
		fn func(int, bool, int64, int64)) error {
		return Stat(o.Device.Objects(), group, ids, fn)
	}}
	s.openLimits()
	s.openPermits()
	if o.Accounts == nil {
		s.o.Accounts = s.limits.book
	}
	s.space.init(o.Device)
	s.cachedMiB.Store(defaultCachedMiB)
	s.readCachedMiB.Store(defaultCachedMiB)
	last, err := s.recover(ctx, false)
	if errors.Is(err, store.ErrDamaged) || diskFault(err) {
		return nil, fmt.Errorf("ost: %s: %w: run 'strake check --repair' on the stopped target", o.Name, err)
	} else if err != nil {
		return nil, fmt.Errorf("ost: %s: %w", o.Name, err)
	}
	err = s.loadAccounts()
	if err == nil {
		err = s.startLimits()
	}
	if err != nil {
		return nil, fmt.Errorf("ost: %s: reading what ids use: %w", o.Name, err)
	}
	n, err := s.saveStart(false)
	if err == nil {
		err = o.Device.WaitCommitted(ctx, n)
	}
	if err == nil {
		err = s.takeNote(last)
	}
	if err != nil {
		return nil, fmt.Errorf("ost: %s: starting: %w", o.Name, err)
	}
	// The device's start count, in the upper bits, is new with each start and now on disk: no number is given twice.
	// A directory that was put back to an earlier state has gone on above that count.
	s.seq.Store(max(uint64(n)>>store.CountBits<<store.CountBits, s.standing.unusedTransnos()))
	s.start = s.seq.Load()
	if err := s.serve(); err != nil {
		return nil, err
	}
	return s, nil
}

// serve starts the target and the commit loop of an OST that has recovered.
func (s *OST) serve() (err error) {
	o := s.o
	if !o.AwaitMDT {
		s.standing.admit()
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.confirmations = newConfirmations(s.ctx)
	s.syncBegun = make(chan struct{}, 1)
	s.openLocks()
	s.t, err = target.New(target.Options{
		Name: o.Name, FSName: o.FSName, Device: o.Device, Clients: tableClients, Slots: tableSlots, Handler: handler{s},
		Log: o.Log, Stats: o.Stats, Prefix: "obdfilter", MaxInFlight: rpc.DefaultInFlightData, EvictAfter: o.EvictAfter,
		NewExport: s.newExport, ConnectReply: s.connectReply, Connected: s.connected, Disconnected: s.disconnected,
		LockTimeout: func() time.Duration { return s.locks.Namespace().Limits().LockTimeout }, ReplayWindow: o.ReplayWindow, Noticed: o.Noticed,
		Committed: func() wire.Transno { return wire.Transno(s.committed.Load()) }, Flush: s.flushReplayed, Guard: o.Guard,
		Admitted: s.standing.admission(), First: wire.Transno(s.start),
	})
	if err != nil {
		s.cancel()
		s.locks.Close()
		return err
	}
	s.standing.begin(s.t.Instance(), s.t.Previous(), s.start)
	s.openNear()
	s.o.Memory.Join(&s.cache)
	s.register()
	s.done.Go(s.commitLoop)
	s.done.Go(func() { s.confirmations.run(s.callMDT) })
	s.done.Go(func() { s.reportSyncs(s.confirmations.ctx) })
	return nil
}

// open makes an OST that has read its ledger and nothing else.
func open(o Options) (*OST, error) {
	o.defaults()
	s := &OST{
		o: o, kick: make(chan struct{}, 1), counting: make(chan struct{}, 1), first: make(chan struct{}, 1), groups: map[uint32]*group{}, pubEnv: env.New(),
		exports: map[*lockd.Client]*target.Export{}, stats: newStats(o.Stats, o.Name), fencing: make(chan struct{}, 1),
	}
	s.source.o, s.healing.started = s, time.Now()
	s.cache.init(o.Memory, o.MaxOpen)
	s.segments.New = func() any { return new(segment) }
	s.pendings.New = func() any { return &pending{dirty: map[uint64]*segment{}} }
	var err error
	s.ledger, err = scrub.OpenLedger(o.Device, tableScrub, o.Log.With("target", o.Name))
	return s, err
}

func (o *Options) defaults() {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.CommitEvery <= 0 {
		o.CommitEvery = CommitEveryDefault
	}
	if o.CommitBytes <= 0 {
		o.CommitBytes = 32 << 20
	}
	if o.HoldTime <= 0 {
		o.HoldTime = holdTimeDefault
	}
	if o.MaxOpen <= 0 {
		o.MaxOpen = 2048
	}
	if o.Memory == nil {
		o.Memory = target.NewBudget(0)
	}
	if o.FreshMax == 0 {
		o.FreshMax = 65536
	}
	if o.GrantMax <= 0 {
		o.GrantMax = 1 << 30
	}
	if o.ReplayWindow == 0 {
		o.ReplayWindow = target.ReplayWindowDefault
	}
}

// Connect implements rpc.Target.
func (o *OST) Connect(ctx context.Context, conn *rpc.Conn, r *wirepb.ConnectRequest) (rpc.Session, *wirepb.ConnectReply, error) {
	if r.Kind == rpc.KindMDT && !r.Bulk { // A bulk connection only joins an export.
		return o.connectMDT(ctx, conn, r)
	}
	if r.Kind != rpc.KindMDT && o.o.AwaitMDT {
		return o.connectClient(ctx, conn, r)
	}
	return o.t.Connect(ctx, conn, r)
}

// Name is the target's name, Instance changes with each start.
func (o *OST) Name() string { return o.o.Name }

// Instance changes with each start of the OST.
func (o *OST) Instance() uint64 { return o.t.Instance() }

// Target is what the OST's server offers under its name.
func (o *OST) Target() *target.Target { return o.t }

// Newest is the number of the newest change.
func (o *OST) Newest() uint64 { return o.seq.Load() }

// Committed is the newest number that is on disk with all before it.
func (o *OST) Committed() wire.Transno { return wire.Transno(o.committed.Load()) }

// State is what the target reports of itself: "serving", "full" when new files should avoid it, "outdated", "unconfirmed", "stopped".
func (o *OST) State() string {
	if o.failure() != nil {
		return "stopped"
	}
	if o.standing.outdated.Load() {
		return "outdated"
	}
	if o.unconfirmed() {
		return "unconfirmed"
	}
	if f := o.space.now(); f.Avail < max(f.Total/1000, fullBytes) {
		return "full"
	}
	return "serving"
}

// Err is nil while the OST works, else why it stopped.
func (o *OST) Err() error {
	if err := o.failure(); err != nil {
		return err
	}
	return o.o.Device.Err()
}

// Close stops serving, waits for what runs until ctx ends, commits, and notes on disk that it stopped cleanly.
func (o *OST) Close(ctx context.Context) error {
	o.reportLastPosition(ctx)
	o.t.Stop()
	o.confirmations.stop()
	if o.near != nil {
		o.near.Close()
	}
	o.locks.Stop() // What waits for clients ends.
	o.limits.slave.Close()
	err := o.t.Close(ctx)
	o.cancel()
	o.done.Wait()
	if err != nil {
		return err // Requests still use the cache; the process is being ended by force.
	}
	o.locks.Close()
	if err = o.commit(ctx); err == nil {
		o.digestActive()
		err = o.closeClean(ctx)
	}
	o.cache.close()
	if errors.Is(err, store.ErrStopped) && o.o.Device.Err() != nil {
		return nil // It is known and logged why.
	}
	return err
}

// closeClean removes the hot marks, which say nothing any more, and notes the clean stop.
func (o *OST) closeClean(ctx context.Context) error {
	o.pubMu.Lock()
	o.pubEnv.Reset()
	tx := o.o.Device.Begin(o.pubEnv)
	o.activeMu.Lock()
	for _, ob := range o.active {
		if ob.marked {
			tx.Delete(tableHot, objectKey(o.pubEnv, ob.id))
		}
	}
	o.activeMu.Unlock()
	putWhole(tx, o.pubEnv, true, o.committed.Load(), time.Now())
	o.standing.put(tx, 0, o.standing.nextBaseline())
	n, err := target.Publish(o.o.Device, tx)
	o.pubMu.Unlock()
	if err == nil {
		err = o.o.Device.WaitCommitted(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("ost: %s: stopping: %w", o.o.Name, err)
	}
	return nil
}

// group returns the group of an id; an unknown one has no objects.
func (o *OST) group(id uint32) *group {
	o.groupsMu.RLock()
	g := o.groups[id]
	o.groupsMu.RUnlock()
	if g != nil {
		return g
	}
	o.groupsMu.Lock()
	defer o.groupsMu.Unlock()
	if g = o.groups[id]; g == nil {
		g = &group{id: id}
		if len(o.groups) < maxGroups {
			o.groups[id] = g
		}
	}
	return g
}

// maxGroups bounds the table of groups, one for each metadata target: a request can name any number.
const maxGroups = 4096
