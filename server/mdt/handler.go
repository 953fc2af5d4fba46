package mdt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/server/internal/crossop"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/mdd"
	mddlog "github.com/strakefs/strake/server/internal/mdd/changelog"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/internal/throttle"
	"github.com/strakefs/strake/server/internal/trash"
	"github.com/strakefs/strake/server/jobstats"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"golang.org/x/sync/semaphore"
)

// rootFID names the root folder.
var rootFID = fid.Root

// Pool is what an MDT wants of its OSTs; osp.Set is one.
type Pool interface {
	// Allocate reserves objects for a new file by its template. It may wait, so it comes before any lock.
	Allocate(ctx context.Context, tmpl *layout.Layout, own fid.FID) (*osp.Allocation, error)
	// Instantiate reserves objects for those components of a file's layout that are at places. It may wait, too.
	Instantiate(ctx context.Context, l *layout.Layout, places layout.Places, own fid.FID) (*osp.Allocation, error)
	// HasRoom reports whether the OSTs of a component can take more bytes of it.
	HasRoom(c *layout.Component, more uint64) bool
	// Version asks the OSTs for the data version of a file with layout l.
	Version(ctx context.Context, l *layout.Layout) (uint64, error)
	// CheckPools refuses a template that names a pool which does not exist or has no OSTs.
	CheckPools(tmpl *layout.Layout) error
	// Destroy puts into tx what makes the objects of l go once tx is on disk.
	Destroy(tx *store.Tx, e *env.Env, l *layout.Layout)
	// Chown puts into tx what gives the objects of l another owner once tx is on disk.
	Chown(tx *store.Tx, e *env.Env, l *layout.Layout, o osp.Owner)
	// Replay puts into tx that exactly the objects of l are used, which a replayed create was given. It refuses what no OST can have
	// given it.
	Replay(tx *store.Tx, e *env.Env, l *layout.Layout) error
	// Use puts into tx that an object is used which a file lists, and gives it to no other.
	Use(tx *store.Tx, e *env.Env, st layout.Stripe) error
}

// objectLog is a Pool as the name space uses it.
type objectLog struct{ Pool }

func (p objectLog) Chown(tx *store.Tx, e *env.Env, l *layout.Layout, file fid.FID, o quota.Owner) {
	p.Pool.Chown(tx, e, l, osp.Owner{UID: o.UID, GID: o.GID, Project: o.Project, File: file})
}

// Options of an MDT.
type Options struct {
	// Name is "strake-MDT0000"; FSName is the file system's.
	Name, FSName string
	Device       store.Device
	Tables       Tables
	// Clients and Slots are the tables of package target.
	Clients, Slots store.Table
	// Inspect are the tables that tools may read, by name; nil: none.
	Inspect map[string]store.Table
	// RootUID and RootGID own the root directory of a new file system.
	RootUID, RootGID uint32
	// Key is the file system's secret of 16 bytes: it keys the hash of names.
	Key     []byte
	Objects Pool
	// OSTDown, which may be nil, reports whether an active OST is down.
	OSTDown func() bool
	// Layout is the encoded template of files where no folder has a default; empty is one stripe.
	Layout []byte
	// FormerLayout, unless it is empty, takes its place for clients without wire.FeatureWideDefault.
	FormerLayout []byte
	// Copies is default_copies until that is set; 0 is 1.
	Copies int
	// Usage is the book of inodes and of bytes on the MDT, empty; nil makes one. Limits may be nil: there are none.
	Usage  *quota.Book
	Limits Limits
	// SwitchAccounting enters the parameter quota_accounting, for benchmarks.
	SwitchAccounting bool
	Log              *slog.Logger
	Stats            *stats.Registry
	// Locks is what the lock namespaces of a process have in common; nil makes one of this MDT's own. LockLimits are the
	// namespace's, ReconnectGrace is how long a client whose lock is wanted may be without a connection; zero is lockd's.
	Locks          *lockd.Shared
	LockLimits     ldlm.Limits
	ReconnectGrace time.Duration
	// Clock is the time of namespace operations; nil is time.Now.
	Clock func() time.Time
	// EvictAfter is how long an export without a connection lives; 0 is the default of package target.
	EvictAfter time.Duration
	// ReplayWindow is how long a restarted MDT waits for clients that make no progress with their replays; 0: it has no window, and what was
	// not on disk is lost. Whoever publishes on the device before New calls target.KeepPoint first. Recovered is called when the window is over, or before New returns without one: the time to make new
	// objects and destroy those that nobody owns.
	ReplayWindow time.Duration
	Recovered    func()
	// Noticed is target.Options'.
	Noticed func() bool
	// Format returns the highest on-disk format that may be stored, which never falls; nil for the newest.
	Format func() uint64
	// MayLeaseExclusively reports whether every replica knows exclusive leases of directories; nil for yes.
	MayLeaseExclusively func() bool
	// Successor is target.Options'.
	Successor bool
	// Guard is target.Options'. It has its key.
	Guard   *nodemap.Guard
	Several Several
}

// handlerStats are figures of one MDT.
type handlerStats struct {
	granted, takenBack, vbrRefused *stats.Counter
	readBytes, writeBytes          *stats.Counter
	opens                          *stats.Gauge
}

// Handler is a metadata target: what its requests mean. It implements target.Handler.
type Handler struct {
	o        Options
	dev      store.Device
	tables   Tables
	ns       *mdd.Namespace
	target   *target.Target
	ldlm     *lockd.Server
	ops      *mdop.Core
	cross    *crossop.Service
	usage    *quota.Book
	policy   dataPolicy
	limited  quota.Enabled
	started  atomic.Bool  // target and cross are set
	projects atomic.Int64 // who may change a file's project: posix.ProjectsOfAll, or the members of this group
	// life is what own operations wait in.
	life        context.Context
	endLife     context.CancelFunc
	unwatch     func()       // leaves o.Guard; nil without one
	ctimeAge    atomic.Int64 // a time.Duration
	opens       *openTable
	programs    programs
	maxOpens    openBound
	reports     mdop.LastChanges // size reports
	changes     *mddlog.Log
	ledger      *scrub.Ledger
	suspects    suspects
	mending     mending
	healing     *heal.Files
	periods     *heal.Periods
	oldHolders  oldHolders
	lostWriters lostWriters
	lostOpens   lostOpens
	trash       *trash.Trash
	delegations delegations
	copies      atomic.Int64 // default_copies
	oldClients  *stats.Refusals
	guarding    guarding
	stats       handlerStats
	registry    *stats.Registry // o.Stats, or one that nobody reads
	jobs        *jobstats.Table
	limiter     *throttle.Limiter
	turns       *fair.Turns
	log         *slog.Logger
	// inspector answers tools.
	inspector target.Inspector
	// contextOf is (*rpc.Call).Context; calls made without a connection, in benchmarks, have none.
	contextOf func(*rpc.Call) context.Context
	// defaultCode is nil for none.
	defaultCode atomic.Pointer[codedDefault]
	rootDef     atomic.Pointer[[]byte] // the root folder's default layout, nil without

	seqMu    sync.Mutex
	nextSeq  fid.Seq                // guarded by seqMu
	restored map[[16]byte][]*seqUse // sequences of clients of an earlier start; guarded by seqMu
}

// New opens the metadata target on a device: it makes the root folder at the first start, removes what an earlier life
// left unlinked, and starts answering. Close it before the device.
func New(o Options) (*Handler, error) {
	ns, err := mdd.New(o.Device, mdd.Tables(o.Tables), o.Key, publisher(o.Device))
	if err != nil {
		return nil, fmt.Errorf("mdt: %s: %w", o.Name, err)
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Clock == nil {
		o.Clock = time.Now
	}
	h := &Handler{
		o: o, dev: o.Device, tables: o.Tables, ns: ns, opens: newOpenTable(),
		log: o.Log, registry: cmp.Or(o.Stats, stats.NewRegistry()), contextOf: (*rpc.Call).Context, restored: map[[16]byte][]*seqUse{},
	}
	ns.Mtimes.Format = h.format
	h.usage = cmp.Or(o.Usage, ns.Usage)
	ns.Usage, ns.Objects = h.usage, objectLog{o.Objects}
	if o.Limits != nil {
		ns.OverBound = h.passed
	}
	h.inspector = target.Inspector{KV: o.Device, Tables: o.Inspect}
	h.mending.turn, h.mending.count, h.mending.search = semaphore.NewWeighted(1), semaphore.NewWeighted(1), semaphore.NewWeighted(1)
	h.suspects.h = h
	h.delegations.init(h)
	h.life, h.endLife = context.WithCancel(context.Background())
	h.registerStats()
	if o.ReplayWindow > 0 {
		if err := target.KeepPoint(o.Device, o.Clients); err != nil {
			return nil, fmt.Errorf("mdt: starting %s: %w", o.Name, err)
		}
	}
	h.startLocks()
	h.ops = mdop.New(mdop.Options{
		Name: o.Name, NS: ns, Device: o.Device, Locks: h.ldlm, Clock: o.Clock, Life: h.life, Stats: h.registry,
		IsOpen: h.opens.isOpen,
	})
	h.startTrash()
	h.startHealing()
	if err := h.start(); err != nil {
		h.ldlm.Close()
		return nil, fmt.Errorf("mdt: starting %s: %w", o.Name, err)
	}
	h.changes.Start()
	t, err := target.New(target.Options{
		Name: o.Name, FSName: o.FSName, Device: o.Device, Clients: o.Clients, Slots: o.Slots, Handler: h,
		Log: o.Log, Stats: o.Stats, Prefix: "mdt", EvictAfter: o.EvictAfter, Successor: o.Successor,
		NewExport: h.newExport, Connected: h.connected, Disconnected: h.disconnected, ConnectReply: h.connectReply,
		LockTimeout:  func() time.Duration { return h.ldlm.Namespace().Limits().LockTimeout },
		ReplayWindow: o.ReplayWindow, EndReplay: h.endReplay, Recovered: o.Recovered, Noticed: o.Noticed, Guard: o.Guard, Answered: h.answered,
		AwaitPeers: h.awaitPeers(),
	})
	if err != nil {
		h.endLife()
		h.changes.Wait()
		h.ldlm.Close()
		return nil, err
	}
	h.target = t
	h.started.Store(true)
	h.o.Several.Peers.SetInstance(t.Instance())
	h.cross.Start()
	if o.SwitchAccounting {
		h.registerSurvey("mdt." + o.Name + ".survey")
	}
	if o.Guard != nil {
		h.unwatch = o.Guard.Subscribe(h.nodemapsChanged)
	}
	if err := errors.Join(h.dropSequences(), h.suspects.start()); err != nil {
		return nil, errors.Join(err, h.Close(context.Background()))
	}
	return h, nil
}

// start prepares what is on the device.
func (h *Handler) start() (err error) {
	if err := h.openCross(); err != nil {
		return err
	}
	if err := h.openLedger(); err != nil {
		return err
	}
	if err := h.ns.Snapshots.Load(h.dev, h.ns.Tables.History()); err != nil {
		return err
	}
	if h.lostOpens.atStart, err = h.openedInSlots(); err != nil {
		return err
	}
	if err := h.ns.LoadUsage(); err != nil {
		return err
	}
	if err := h.ns.Index.Load(h.format()); err != nil {
		return err
	}
	if _, err := h.ns.CountTrash(env.New()); err != nil { // The first slice tells whether the trash is empty.
		return err
	}
	if err := h.startDataPolicy(); err != nil {
		return err
	}
	h.changes, err = mddlog.Open(h.life, mddlog.Options{Name: h.o.Name, Device: h.dev, Records: h.tables.Changelog, Users: h.tables.ChangelogUsers,
		Publish: h.ns.Publish, Clock: h.o.Clock, Log: h.log, Flush: h.delegations.termsChanged})
	if err != nil {
		return err
	}
	h.ns.Changelog = h.changes
	h.changes.RegisterParams(h.registry)
	if err := h.makeRoot(); err != nil {
		return err
	}
	return h.loadSequences()
}

// publisher gives the packages below the MDT, which know no target, their way to target.Publish.
func publisher(kv store.KV) func(*store.Tx) (store.Transno, error) {
	return func(tx *store.Tx) (store.Transno, error) { return target.Publish(kv, tx) }
}

// Target is what the MDT's server offers under its name.
func (h *Handler) Target() *target.Target { return h.target }

// Close ends the target and waits for its requests and goroutines. The device stays open.
func (h *Handler) Close(ctx context.Context) error {
	h.cross.Drain(ctx)
	h.target.Stop()
	h.endLife()
	if h.unwatch != nil {
		h.unwatch()
	}
	h.ldlm.Close() // Ends what waits for locks.
	h.o.Several.Peers.Close()
	h.cross.Wait()
	h.changes.Wait()
	h.suspects.done.Wait()
	defer h.lostOpens.expiring.Wait() // After the target, whose recovery starts it.
	return h.target.Close(ctx)
}

func (h *Handler) registerStats() {
	s, r, base := &h.stats, h.registry, "mdt."+h.o.Name
	h.jobs = jobstats.New(jobOps())
	h.limiter = throttle.New(r, base)
	h.turns = fair.NewTurns(runtime.GOMAXPROCS(0))
	if h.o.Stats != nil {
		h.jobs.Register(r, base, "mdt", h.o.Name)
	}
	s.readBytes = r.Counter(base+".read_bytes", "Bytes of files read from the MDT.")
	s.writeBytes = r.Counter(base+".write_bytes", "Bytes of files written to the MDT.")
	h.ns.HashRunsFull = r.Counter(base+".hash_runs_full", "Creates refused because 128 names of a folder have one hash.")
	s.granted = r.Counter(base+".locks_granted", "Locks that went with answers to requests.")
	s.takenBack = r.Counter(base+".locks_taken_back", "Locks granted with an answer that did not come to be, or was lost.")
	s.vbrRefused = r.Counter(base+".vbr_refused", "Replays refused because what they rest on is not what it was.")
	s.opens = r.Gauge(base+".open_files", "Inodes that a client has open.")
	s.opens.Set(0) // An earlier start in this process may have left its count.
	r.Table(base+".open_files", "Inodes that a client has open or writes.", h.opens.tableStats)
	h.ns.Orphans = r.Gauge(base+".orphans", "Inodes without a name that live until their last close.")
	h.ns.InodesScanned = r.Counter(base+".inodes_scanned", "Inodes read to count copies, or to find the files of OSTs.")
	r.Text(base+".ost_index", "complete, or incomplete: then the MDT reads all inodes to find the files of an OST.", func() string {
		if h.ns.Index.Complete() {
			return "complete"
		}
		return "incomplete"
	})
	if h.o.SwitchAccounting {
		h.ns.Accounting.Register(r, base+".quota_accounting")
	}
	h.ns.LateAttrs = r.Control(base+".control_late_attributes", "a new inode is put bare, and its attributes are set in a second transaction.", nil)
	h.maxOpens.init(&h.o)
	h.registerSpace()
	h.registerProjects()
	h.registerGuarding()
	h.registerUsage()
	h.registerMirrors()
}

func (h *Handler) connectReply(x *target.Export, r *wirepb.ConnectReply) {
	r.RootSeq, r.RootOid = uint64(rootFID.Seq), rootFID.OID
	r.Features |= uint64(wire.FeatureSharing | wire.FeatureMirror | wire.FeatureWriteBack | wire.FeatureTruncateNotice | wire.FeatureErasure)
	r.Features |= uint64(wire.FeatureStepDown | wire.FeatureLocalOpens | wire.FeatureHandOver | wire.FeatureMDTs)
	if xs, ok := x.State.(*export); ok && !xs.knowsStepDown() {
		h.activateAll(xs)
	}
	if _, ok := h.o.Objects.(spaceReporter); ok {
		r.Features |= uint64(wire.FeatureOSTSpace)
	}
	if x.Member().Policy().AcceptsChecks() {
		r.Features |= uint64(wire.FeatureChecked)
	}
}
