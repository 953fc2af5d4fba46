package ofd

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/store"
)

// Options of an OFD. All are required, unless their comment says otherwise.
type Options struct {
	// Name is the target's, for errors, logs and metrics.
	Name string
	// Device has the tables of Specs. The OFD does not close it.
	Device  store.Device
	Publish PublishFunc
	Log     *slog.Logger
	// Stats and FailPoints may be nil.
	Stats      *stats.Registry
	FailPoints *failpoint.Set

	// CommitEvery is the time from the first change to the commit that covers it.
	CommitEvery time.Duration
	// CommitBytes begins a commit early when so much was written since the last one.
	CommitBytes int64
	// FreshMax bounds a group's fresh range, all of which is looked at after a crash.
	FreshMax uint64
	// MaxOpen bounds the objects that nobody uses and whose file is kept open.
	MaxOpen  int
	Memory   Budget
	Tunables *Tunables

	// Accounts is not used by CheckData, Rebuild and Repairer.RemakeFile.
	Accounts Accounts
	History  History
	// Preserver may be nil.
	Preserver Preserver
	// Report is told of damage, often more than once. It runs with an object's mutex held, and must not wait.
	Report func(Damage)
	// Destroyed is told of each object that has been destroyed.
	Destroyed func(e *env.Env, id fid.ObjectID)
	// Failed is called when a flush or commit has failed, before those who wait for it return. The caller must then stop
	// serving: what it has acknowledged may be lost, and clients have to replay it.
	Failed func()
}

// Tunables may be changed at any time.
type Tunables struct {
	// WriteCacheMiB and ReadCacheMiB are the sizes of an object above which streams bypass the host's page cache.
	WriteCacheMiB, ReadCacheMiB atomic.Int64
	// AccountingOff leaves new objects without an owner, so that they are charged to nobody. It is for benchmarks.
	AccountingOff atomic.Bool
}

// History is the caller's record of how far the data directory has come. Every commit carries it.
type History interface {
	// Load reads it after recovery. committed is the last transno on disk. lost says that the database has lost commits
	// or tables.
	Load(kv store.KV, committed uint64, lost bool) error
	// UnusedTransnos returns the start of a range of transnos that no copy of the directory is known to have used.
	UnusedTransnos() uint64
	// NextBaselines is called before a commit chooses what it covers. The commit passes the result to Put.
	NextBaselines() Baselines
	// Put adds the history to tx. Objects are flushed up to the transno covers. Zero values of covers and baselines change nothing.
	// Transactions are published in the order of these calls.
	Put(tx *store.Tx, covers uint64, baselines Baselines)
}

// Baselines has a transno of each MDT, by group: see package incarnation.
type Baselines [fid.MaxMDTs]uint64

// OFD is the objects of one device. Its parts are safe for concurrent use.
//
// A server calls Recovery.Run, Accounting.Load and Recovery.Finish in turn, and then runs Committer.Run while it serves.
// It ends with Close.
type OFD struct {
	Cache      *Cache
	Objects    *Objects
	Groups     *Groups
	Transnos   *Transnos
	Accounting *Accounting
	Reader     *Reader
	Writer     *Writer
	Committer  *Committer
	Allocator  *Allocator
	Destroyer  *Destroyer
	Recovery   *Recovery
	Scrubber   *Scrubber
	Repairer   *Repairer
}

// New connects the parts, and reads nothing. The end of lifetime stops Committer.Run and all waits for a commit.
func New(lifetime context.Context, o Options) *OFD {
	log := o.Log.With("target", o.Name)
	metrics := newMetrics(o.Stats, o.Name)
	faults := faults{points: o.FailPoints, target: o.Name, stop: lifetime.Done()}
	tables := newTables(o.Device, o.Publish)
	damage := &reporter{target: o.Name, report: o.Report, metrics: metrics}
	preserver := o.Preserver
	if preserver == nil {
		preserver = noPreserver{}
	}
	locks := new(rangeLocks)
	buffers := new(segmentBuffers)

	d := &OFD{
		Cache:      newCache(o.Memory, o.MaxOpen),
		Groups:     &Groups{target: o.Name, byID: map[uint32]*group{}},
		Transnos:   newTransnos(lifetime, o.Name),
		Accounting: &Accounting{tables: tables, accounts: o.Accounts, off: &o.Tunables.AccountingOff, log: log},
	}
	active := &activeList{cache: d.Cache}
	d.Objects = &Objects{
		tables: tables, cache: d.Cache, groups: d.Groups, transnos: d.Transnos, accounting: d.Accounting,
		damage: damage, log: log,
	}
	intents := &intents{
		tables: tables, cache: d.Cache, groups: d.Groups, transnos: d.Transnos, active: active, metrics: metrics,
	}
	digests := &digests{lifetime: lifetime, tables: tables, transnos: d.Transnos, log: log}
	sums := &checksums{tables: tables, intents: intents, digests: digests, damage: damage}
	d.Committer = &Committer{
		target: o.Name, every: o.CommitEvery, earlyBytes: o.CommitBytes, history: o.History, failed: o.Failed,
		tables: tables, cache: d.Cache, objects: d.Objects, transnos: d.Transnos, active: active, locks: locks,
		intents: intents, sums: sums, digests: digests, metrics: metrics, log: log,
	}
	d.Reader = &Reader{
		files: o.Device.Objects(), objects: d.Objects, transnos: d.Transnos, locks: locks, sums: sums, digests: digests,
		damage: damage, buffers: buffers, faults: faults, cacheMiB: &o.Tunables.ReadCacheMiB,
	}
	d.Writer = &Writer{
		target: o.Name, dev: o.Device, objects: d.Objects, groups: d.Groups, transnos: d.Transnos, active: active,
		locks: locks, intents: intents, sums: sums, digests: digests, accounting: d.Accounting, committer: d.Committer,
		damage: damage, faults: faults, cacheMiB: &o.Tunables.WriteCacheMiB, preserver: preserver,
	}
	d.Allocator = &Allocator{
		target: o.Name, freshMax: o.FreshMax, tables: tables, groups: d.Groups, intents: intents,
		metrics: metrics, log: log,
	}
	d.Destroyer = &Destroyer{
		lifetime: lifetime, tables: tables, cache: d.Cache, groups: d.Groups, accounting: d.Accounting,
		destroyed: o.Destroyed, metrics: metrics, log: log,
	}
	d.Recovery = &Recovery{
		tables: tables, groups: d.Groups, transnos: d.Transnos, sums: sums, digests: digests,
		accounting: d.Accounting, history: o.History, damage: damage, metrics: metrics, log: log, preserver: preserver,
	}
	d.Scrubber = &Scrubber{
		tables: tables, cache: d.Cache, objects: d.Objects, groups: d.Groups, transnos: d.Transnos, locks: locks,
		sums: sums, digests: digests, damage: damage, buffers: buffers,
	}
	d.Repairer = &Repairer{tables: tables, objects: d.Objects, writer: d.Writer, damage: damage}
	return d
}

// Close commits, notes on disk that the stop was clean, and closes the objects' files.
// Precondition: Committer.Run has returned, and nothing else uses the OFD.
func (d *OFD) Close(ctx context.Context) error {
	defer d.Cache.Close()
	return d.Committer.close(ctx)
}
