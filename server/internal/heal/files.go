package heal

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// Errors of Files.
var (
	// ErrGone is returned for a file that does not exist any more.
	ErrGone = errors.New("mdt: the file is gone")
	// ErrUnchanged is what the callback of Files.Change returns when it has nothing to do.
	ErrUnchanged = errors.New("mdt: the layout needs no change")
)

// Objects is what this package needs of the OSTs; osp.Set is one.
type Objects interface {
	// CheckPools refuses a template that names a pool which does not exist or has no OSTs.
	CheckPools(tmpl *layout.Layout) error
}

// Limits is what it needs of the quota master; qmt.Master is one.
type Limits interface {
	// Move reserves bytes for an id, and refuses where there is no room, unless exempt. It may wait.
	Move(ctx context.Context, id quota.ID, bytes int64, exempt bool) error
	// Moved gives back bytes on OSTs, and Charged bytes on the MDT.
	Moved(id quota.ID, bytes int64)
	Charged(id quota.ID, bytes int64)
}

// Options are what Files needs of its metadata target. The functions may be called with a file's locks held.
type Options struct {
	Ops     *mdop.Core
	Periods *Periods
	Objects Objects
	// Limits is nil if there are none. HasLimit reports whether a limit of space holds for an account.
	Limits   Limits
	HasLimit func(*quota.Account) bool
	// HasWriter reports whether any client is a writer of a file.
	HasWriter func(fid.FID) bool
	// WritersAreLeaving is Files.WritersAreLeaving. No lock is held.
	WritersAreLeaving func(context.Context, fid.FID) bool
	// TaintWriters makes no size report of a file's present writers the whole truth.
	TaintWriters func(fid.FID)
	// OldClients reports whether a client that knows no mirrors may be using a file, which is mirrored or not.
	OldClients func(f fid.FID, mirrored bool) bool
	// OldWriters reports whether a client that may write knows no sealed components. It may be nil.
	OldWriters func() bool
	// Reattached is told of the layout that Reattach is about to publish, and can refuse it.
	Reattached func(f fid.FID, l *layout.Layout, written bool) error
	// NewFID returns a FID that nobody else gets. No lock is held.
	NewFID func() (fid.FID, error)
	// Format returns the highest on-disk format that may be stored.
	Format func() uint64
}

// Files is the files of one MDT, as the healer of their copies sees them. All methods may be called concurrently.
// Those that change something must not be called before recovery has ended (osp.Set.Recovered), and their callers must
// have stopped before the MDT is closed.
type Files struct {
	o        Options
	ops      *mdop.Core
	periods  *Periods
	watchers layoutWatchers
	reserved copyReservations
	// lastOwn has each file's newest own change other than Settle.
	lastOwn   mdop.LastChanges
	rollbacks rollbacks
	hooks     atomic.Pointer[Hooks]
}

// Hooks is how the MDT calls the healer. Each may be nil.
type Hooks struct {
	// Wake says that a file is in the queue and worth a look: its layout has changed (also by the healer), or a
	// comparison is due. Every create with copies calls it. urgent says that a copy has failed or become stale, mirrors
	// were added, or the file needs verification. The last writer's leaving is not announced. Wake is called with the
	// file's locks held: it must neither wait nor call Files.
	Wake func(f fid.FID, urgent bool)
	// Repair says that a client could not read one of a file's copies. No lock is held.
	Repair func(f fid.FID)
	// Mirror serves MIRROR's verbs that need the healer, once the caller's permission is checked. It may wait, and
	// no lock is held. request is valid until it returns, and ctx ends with the client's connection.
	Mirror func(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) (*wirepb.MirrorReply, error)
	// Elect finds the newest copies of a file that is Restored. It fails with kind NoOST while it needs an OST that is
	// down. It may wait, and no lock is held.
	Elect func(ctx context.Context, f fid.FID) error
	// CheckRemoval refuses to leave a file with only the objects of rest, unless these really have all of its bytes.
	// It returns the copies that it has relied on. It may wait, and no lock is held.
	CheckRemoval func(ctx context.Context, file *File, rest *layout.Layout) ([]layout.Stripe, error)
	// CodingLags reports whether a file has to wait for the objects of a component with a code, because coding is making room.
	// It does not wait, and no lock is held.
	CodingLags func(f fid.FID, c *layout.Component) bool
}

// File is a regular file at one moment. It shares no memory with the MDT.
type File struct {
	// Attr has the FID, the owner and the times. Size and Blocks are those of the last report unless SizeValid.
	attr.Attr
	Layout layout.Layout
	// DataID is that of the inode: see record.Inode.DataID.
	DataID fid.FID
	// Writers says that a client may write the file, or is about to. OldClients says that one without
	// wire.FeatureMirror may have it open.
	Writers, OldClients bool
	// Compare says that the copies must be compared: this start of the MDT has not seen the whole write-pending period,
	// a writer was evicted, or somebody has asked for it, which also happens to files in sync. What has happened to
	// OSTs is not included: see Since.
	Compare bool
	// Adopted says that the file was found write-pending, as after a restart, and has not been compared since: it was
	// written before Since.
	Adopted bool
	// Restored says that the layout is that of a backup, so any of its copies may be the newest. The edit of a Change
	// clears it.
	Restored bool
	// Since is when the file became write-pending, or when the File was read that Compared has accepted last. An
	// OST that has restarted or evicted a client since then is a reason to compare.
	Since time.Time
	// Token is zero for a file in sync without Compare.
	Token Token
	// Spared is set by the edit of a Change: objects that leave the layout, and must not be destroyed.
	Spared []layout.Stripe
	// Foreign is set by the edit of a Change: the new objects do not have the file's history, so its snapshots are lost.
	Foreign bool
	// Cut is set by the edit of a Change that takes objects with data from the file. The change fails if a snapshot needs them.
	Cut bool

	readAt    time.Time
	rollbacks rollbackCounts
	// reattaching lets an edit add objects that were not reserved.
	reattaching bool
}

// Token tells what has happened between two looks at a file: Writer differs if a writer has come, and Doubt if a
// new reason to compare has.
type Token struct{ Writer, Doubt uint64 }

// New returns the Files of an MDT, and makes them the namespace's observer of layouts. Call it before the first change.
func New(o Options) *Files {
	g := &Files{o: o, ops: o.Ops, periods: o.Periods}
	g.reserved.limits = o.Limits
	g.hooks.Store(&Hooks{})
	o.Ops.NS.Layouts = layoutObserver{g}
	return g
}

// SetHooks replaces the hooks. What happened before is found in the queue.
func (g *Files) SetHooks(hooks Hooks) { g.hooks.Store(&hooks) }

// Hooks returns the present hooks.
func (g *Files) Hooks() *Hooks { return g.hooks.Load() }

// Wake calls Hooks.Wake, if there is one.
func (g *Files) Wake(f fid.FID, urgent bool) {
	if wake := g.hooks.Load().Wake; wake != nil {
		wake(f, urgent)
	}
}

// Queue returns up to most files of the heal queue that follow after, in order of FID; fewer only at its end. The queue
// has the files that satisfy record.NeedsHealing, and those with File.Compare. Entries come and go with the layout.
// Damaged ones are passed over.
func (g *Files) Queue(after fid.FID, most int) (files []fid.FID, err error) {
	o := g.ops.Own()
	defer o.End()
	keys := store.Range{Table: g.ops.NS.Tables.Heal, From: mdd.KeyAfter(after)}
	err = store.ScanReadable(g.ops.Device, o.Env, keys, func(key, _ []byte) bool {
		if f, err := fid.FromKey(key); err == nil {
			files = append(files, f)
		}
		return len(files) < most
	}, func(*store.Damage) bool { return true })
	return files, err
}

// File reads a file as it is published, which may not be on disk yet. It takes no lock, so it may be called with OST
// locks held. The error is ErrGone, or that of a damaged inode.
func (g *Files) File(f fid.FID) (*File, error) {
	o := g.ops.Own()
	defer o.End()
	return g.read(&o.Txn, f, new(record.Inode))
}

// read is File. It leaves the inode in n.
func (g *Files) read(t *mdd.Txn, f fid.FID, n *record.Inode) (*File, error) {
	now := time.Now()
	p, known := g.periods.get(f) // The token is taken first, so that whatever the rest misses changes it.
	watched, err := readInode(t, f, n)
	if watched && !known {
		p = g.periods.adopt(f, layout.IsUnsettled(n.Layout))
		// The period may have ended between the first read and the adoption.
		if watched, err = readInode(t, f, n); !watched {
			g.periods.end(f, p.token)
		}
	}
	if err != nil {
		return nil, err
	}
	file := &File{Attr: n.Attr, DataID: n.DataID(), Writers: g.hasWriters(f), readAt: now, rollbacks: g.rollbacks.load()}
	file.OldClients = g.o.OldClients(f, layout.IsMirrored(n.Layout))
	if watched {
		file.Adopted = p.adopted
		file.Restored = p.adopted && t.HealEntry(f) == record.HealRestored
		file.Compare = p.unverified
		file.Since = p.since
		file.Token = p.token
	}
	return file, n.DecodeLayout(&file.Layout)
}

// readInode reads a regular file into n, and reports whether it is write-pending or needs verification.
func readInode(t *mdd.Txn, f fid.FID, n *record.Inode) (watched bool, err error) {
	t.SeesKeepers = true
	switch err := t.Get(f, n); {
	case mdd.IsGone(err), err == nil && !n.IsFile():
		return false, ErrGone
	case err != nil || !layout.IsMirrored(n.Layout):
		return false, err
	}
	return layout.IsUnsettled(n.Layout) || t.HealEntry(f) == record.HealCompare, nil
}

func (g *Files) hasWriters(f fid.FID) bool {
	if g.periods.expects(f) { // First, since an expected writer becomes a real one before it stops being expected.
		return true
	}
	return g.o.HasWriter(f)
}

// ReadDoM reads from a file's DoM component without a lock. It returns the part of b that it has filled, and where
// the component's data ends.
func (g *Files) ReadDoM(f fid.FID, b []byte, offset uint64) (read []byte, size uint64, err error) {
	o := g.ops.Own()
	defer o.End()
	var n record.Inode
	if _, err := readInode(&o.Txn, f, &n); err != nil {
		return nil, 0, err
	}
	data := n.Data()
	size = uint64(data.Size)
	if offset >= size || len(b) == 0 {
		return nil, size, nil
	}
	read = b[:min(uint64(len(b)), size-offset)]
	return read, size, o.Txn.ReadAt(f, &data, read, int(offset))
}

// WritersAreLeaving asks the writers of a file, and reports whether all have closed it. It waits for some seconds at most.
func (g *Files) WritersAreLeaving(ctx context.Context, f fid.FID) bool {
	return g.o.WritersAreLeaving(ctx, f)
}
