package mdt

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/store"
)

// Errors of Healing.
var (
	// ErrGone is returned for a file that does not exist any more.
	ErrGone = errors.New("mdt: the file is gone")
	// ErrUnchanged is what the callback of Healing.Change returns when it has nothing to do.
	ErrUnchanged = errors.New("mdt: the layout needs no change")
)

// Healing is what an MDT offers to the healer of its files' copies. All methods may be called concurrently. Those that change something
// must not be called before recovery has ended (osp.Set.Recovered), and their callers must have stopped before Handler.Close.
type Healing struct {
	h        *Handler
	envs     sync.Pool
	periods  periods
	old      oldHolders
	watchers layoutWatchers
	reserved copyReservations
	// lastOwn has the transno of each file's newest own change other than settling. They leave no stamp.
	lastOwn mdop.LastChanges
	hooks   atomic.Pointer[HealHooks]
}

// HealHooks is how the MDT calls the healer. Each may be nil.
type HealHooks struct {
	// Wake says that a file is in the queue and worth a look: its layout has changed (also by the healer), or a comparison is due. Every create
	// with copies calls it. urgent says that a copy has failed or become stale, mirrors were added, or a doubt has arisen. The last writer's leaving
	// is not announced. Wake is called with the file's locks held: it must neither wait nor call Healing.
	Wake func(f fid.FID, urgent bool)
	// Repair says that a client could not read one of a file's copies. No lock is held.
	Repair func(f fid.FID)
	// Mirror serves MIRROR's RESYNC, VERIFY, REPAIR and READ, once the caller's permission is checked. It may wait, and no lock is held.
	// request is valid until it returns, and ctx ends with the client's connection.
	Mirror func(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) (*wirepb.MirrorReply, error)
	// Elect finds the newest copies of a file that is Restored. It fails with kind NoOST while it needs an OST that is down.
	// It may wait, and no lock is held.
	Elect func(ctx context.Context, f fid.FID) error
	// CheckRemoval refuses to leave a file with only the objects of rest, unless these really have all of its bytes.
	// It returns the copies that it has relied on. It may wait, and no lock is held.
	CheckRemoval func(ctx context.Context, file *HealFile, rest *layout.Layout) ([]layout.Stripe, error)
}

// HealFile is a regular file at one moment. It shares no memory with the MDT.
type HealFile struct {
	// Attr has the FID, the owner and the times. Size and Blocks are those of the last report unless SizeValid.
	attr.Attr
	Layout layout.Layout
	// Writers says that a client may write the file, or is about to. OldClients says that one without wire.FeatureMirror may have it open.
	Writers, OldClients bool
	// Compare says that the copies must be compared: this start of the MDT has not seen the whole unsettled period, a writer was evicted, or
	// somebody has asked for it, which also happens to settled files. What has happened to OSTs is not included: see Since.
	Compare bool
	// Adopted says that the file was found unsettled, as after a restart, and has not been compared since: it was written before Since.
	Adopted bool
	// Restored says that the layout is that of a backup, so any of its copies may be the newest. The edit of a Change clears it.
	Restored bool
	// Since is when the file became unsettled, or when the HealFile was read that Compared has accepted last. An OST that has restarted or
	// evicted a client since then is a reason to compare.
	Since time.Time
	// Token is zero for a settled file without Compare.
	Token HealToken
	// Spared is set by the edit of a Change: objects that leave the layout, and must not be destroyed.
	Spared []layout.Stripe

	readAt time.Time
	// reattaching lets an edit add objects that were not reserved.
	reattaching bool
}

// HealToken tells what has happened between two looks at a file: Writer differs if a writer has come, and Doubt if a new reason to compare has.
type HealToken struct{ Writer, Doubt uint64 }

// Healing returns the MDT's interface for the healer.
func (h *Handler) Healing() *Healing { return &h.healing }

func (g *Healing) init(h *Handler) {
	g.h, g.envs.New = h, func() any { return env.New() }
	g.periods.files, g.periods.coming = map[fid.FID]period{}, map[fid.FID]int{}
	g.old.init(&h.o)
	g.reserved.limits = h.o.Limits
	g.hooks.Store(&HealHooks{})
	h.ns.Layouts = layoutObserver{g}
}

// SetHooks replaces the hooks. What happened before is found in the queue.
func (g *Healing) SetHooks(hooks HealHooks) { g.hooks.Store(&hooks) }

func (g *Healing) wake(f fid.FID, urgent bool) {
	if wake := g.hooks.Load().Wake; wake != nil {
		wake(f, urgent)
	}
}

// begin returns an operation of the target's own, which end ends.
func (g *Healing) begin() *request { return g.h.begin(g.envs.Get().(*env.Env), nil, nil) }

func (g *Healing) end(o *request) {
	o.op.Txn.Abort()
	o.op.Locks.Release()
	o.op.Env.Reset()
	g.envs.Put(o.op.Env)
}

// Queue returns up to most files of the heal queue that follow after, in order of FID; fewer only at its end. The queue has the files that
// satisfy record.NeedsHealing, and those with HealFile.Compare. Entries come and go with the layout. Damaged ones are passed over.
func (g *Healing) Queue(after fid.FID, most int) (files []fid.FID, err error) {
	o := g.begin()
	defer g.end(o)
	err = store.ScanReadable(g.h.dev, o.op.Env, store.Range{Table: g.h.tables.Heal, From: keyAfter(after)}, func(key, _ []byte) bool {
		if f, err := fid.FromKey(key); err == nil {
			files = append(files, f)
		}
		return len(files) < most
	}, func(*store.Damage) bool { return true })
	return files, err
}

func keyAfter(f fid.FID) []byte { return append(f.AppendKey(nil), 0) }

// File reads a file as it is published, which may not be on disk yet. It takes no lock, so it may be called with OST locks held.
// The error is ErrGone, or that of a damaged inode.
func (g *Healing) File(f fid.FID) (*HealFile, error) {
	o := g.begin()
	defer g.end(o)
	return g.read(o, f)
}

// read is File. It leaves the inode in o.child.
func (g *Healing) read(o *request, f fid.FID) (*HealFile, error) {
	// The token is taken first, so that whatever the rest misses changes it.
	n, now := &o.child, time.Now()
	p, known := g.periods.get(f)
	watched, err := g.readInode(o, f)
	if watched && !known {
		p = g.periods.adopt(f, layout.IsUnsettled(n.Layout))
		if watched, err = g.readInode(o, f); !watched {
			g.periods.end(f, p.token)
		}
	}
	if err != nil {
		return nil, err
	}
	file := &HealFile{Attr: n.Attr, Writers: g.hasWriters(f), OldClients: g.h.heldByOldClient(f), readAt: now}
	file.OldClients = file.OldClients || !layout.IsMirrored(n.Layout) && g.old.lingers(f)
	if watched {
		file.Adopted, file.Restored = p.adopted, p.adopted && o.op.Txn.HealEntry(f) == record.HealRestored
		file.Compare, file.Since, file.Token = p.doubted, p.since, p.token
	}
	return file, n.DecodeLayout(&file.Layout)
}

// readInode reads a regular file into o.child, and reports whether it is unsettled or waits for a comparison.
func (g *Healing) readInode(o *request, f fid.FID) (watched bool, err error) {
	n := &o.child
	if err = o.op.Txn.Get(f, n); mdd.IsGone(err) || err == nil && !n.IsFile() {
		return false, ErrGone
	}
	return err == nil && layout.IsMirrored(n.Layout) && (layout.IsUnsettled(n.Layout) || o.op.Txn.HealEntry(f) == record.HealCompare), err
}

func (g *Healing) hasWriters(f fid.FID) bool {
	if g.periods.expects(f) { // First, since an expected writer becomes a real one before it stops being expected.
		return true
	}
	_, some := g.h.opens.writers(f, nil)
	return some
}

// ReadDoM reads from a file's DoM component without a lock. It returns the part of b that it has filled, and where
// the component's data ends.
func (g *Healing) ReadDoM(f fid.FID, b []byte, offset uint64) (read []byte, size uint64, err error) {
	o := g.begin()
	defer g.end(o)
	if _, err := g.readInode(o, f); err != nil {
		return nil, 0, err
	}
	data := o.child.Data()
	size = uint64(data.Size)
	if offset >= size || len(b) == 0 {
		return nil, size, nil
	}
	read = b[:min(uint64(len(b)), size-offset)]
	return read, size, o.op.Txn.ReadAt(f, &data, read, int(offset))
}
