package ost

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/near"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/server/target"
)

// peer is what the OST keeps of an export.
type peer struct {
	grants
	locks *lockd.Client // nil for those who get no locks: all but client mounts
	quota *qsd.Client   // nil as locks
	// ticket is that of a client's connection: see confirmations.
	ticket atomic.Uint64
	// urgedAt is when the client has last said that the MDT is waiting for its requests; nil for never.
	urgedAt atomic.Pointer[time.Time]

	mu      sync.Mutex
	working []fid.ObjectID        // objects that its requests work on under locks of its own, one entry each; guarded by mu
	holds   map[uint64]*rangeHold // of an MDT; guarded by mu
	guest   *near.Guest           // nil until it is admitted; guarded by mu
	out     bool                  // it gets no files any more; guarded by mu
}

func peerOf(x *target.Export) *peer { return x.State.(*peer) }

func (p *peer) isMount() bool { return p.locks != nil }

// openLocks makes the namespace, empty.
func (o *OST) openLocks() {
	l := o.o.Locks
	l.Name, l.Objects, l.Evict, l.Busy = "filter-"+o.o.Name, objects{versions: o.versions, disk: o.disk, ctx: o.ctx}, o.evict, o.busy
	l.Log, l.Stats, l.AdmitWriter = o.o.Log, o.o.Stats, o.admitLock
	l.Recovering = func() bool { return o.t.Recovering() }
	if l.Seed == 0 {
		var b [8]byte
		rand.Read(b[:]) //nolint:errcheck // It never fails.
		l.Seed = binary.LittleEndian.Uint64(b[:])
	}
	o.locks = lockd.New(l)
}

// newExport gives an export its state, and a client mount its place in the namespace.
func (o *OST) newExport(x *target.Export) {
	p := &peer{}
	x.State = p
	if x.Kind == rpc.KindClient {
		p.locks = o.locks.Join(x.Peer)
		p.locks.MapUser = x.MapUser
		p.quota = o.limits.slave.Join()
		o.exportsMu.Lock()
		o.exports[p.locks] = x
		o.exportsMu.Unlock()
	}
}

func (o *OST) connected(x *target.Export, conn *rpc.Conn) {
	o.mdts.join(x, conn)
	o.limits.join(x, conn)
	if p := peerOf(x); p.locks != nil && conn != nil { // A test may serve an export without a connection.
		p.locks.Connected(conn)
	}
}

func (o *OST) disconnected(x *target.Export, conn *rpc.Conn) {
	o.mdts.leave(x, conn)
	if p := peerOf(x); p.locks != nil {
		p.locks.Disconnected(conn)
	}
}

// exportGone ends what the OST keeps of an export. Nothing of it runs.
func (o *OST) exportGone(x *target.Export) {
	p := peerOf(x)
	p.shutOut()
	if p.locks != nil {
		if x.Evicted() {
			o.noteEviction(p.locks)
		}
		p.locks.Gone()
		p.quota.Gone()
		o.exportsMu.Lock()
		delete(o.exports, p.locks)
		o.exportsMu.Unlock()
	}
	o.space.drop(&p.grants)
}

func (o *OST) exportOf(cl *lockd.Client) *target.Export {
	o.exportsMu.Lock()
	defer o.exportsMu.Unlock()
	return o.exports[cl]
}

// evict is the namespace's way to end a client.
func (o *OST) evict(cl *lockd.Client, why string) {
	if x := o.exportOf(cl); x != nil {
		o.t.Evict(x, why)
	}
}

// busy reports whether a request of a client works on an object under a lock of the client.
func (o *OST) busy(cl *lockd.Client, id ldlm.ResID) bool {
	x := o.exportOf(cl)
	return x != nil && peerOf(x).worksOn(id.Object())
}

func (p *peer) worksOn(id fid.ObjectID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.working, id)
}

// serveLocks does a lock request of a client mount.
func (o *OST) serveLocks(e *env.Env, x *target.Export, c *rpc.Call) error {
	p := peerOf(x)
	if p.locks == nil {
		return status.Errorf(status.Perm, "%s: locks are for client mounts, not for %s", o.o.Name, x.Peer)
	}
	if err := o.mayLock(e, x, c); err != nil {
		return err
	}
	o.rates.noteUrgent(p, c)
	return o.locks.Serve(e, p.locks, c)
}

// cancelEarly gives back the locks that a request names.
func (o *OST) cancelEarly(e *env.Env, x *target.Export, cancels []uint64) error {
	if p := peerOf(x); p.locks != nil {
		return o.locks.CancelEarly(e, p.locks, cancels)
	}
	return nil
}

// access is the bytes that a request needs, and the lock that it needs them under: one of the sender's, or a local one of the OST
// for as long as it runs. It lives in the worker's scratch.
type access struct {
	local  lockd.LocalLock
	hold   *rangeHold
	client *peer // set while working counts the request
	id     fid.ObjectID
	lock   ldlm.Handle
	called bool // the sender's lock was called back when the request came
}

// wanted is what a request says of its lock.
type wanted struct {
	id    fid.ObjectID
	ext   extent.Extent
	write bool
	lock  uint64
}

// lock finds the lock of a request, or takes a local one and waits for it until the request's context ends. Every error leaves nothing
// held; otherwise unlock follows. An object that is destroyed meanwhile needs no lock.
//
// A request that waits here can close no circle: it holds no lock of the OST, and what its sender holds elsewhere comes before this
// object in the order that all follow (README.md).
func (o *OST) lock(ctx context.Context, e *env.Env, x *target.Export, w wanted) error {
	a := &scratchOf(e).access
	p := peerOf(x)
	if err := checkGroup(x, w.id.Group); err != nil {
		return err
	}
	if w.lock != 0 && x.Kind == rpc.KindMDT {
		return o.useHold(a, p, w)
	}
	o.healing.load.Add(1 + min(w.ext.Len(), wire.BulkMax)>>16)
	if w.lock != 0 {
		return o.useLock(e, a, p, w)
	}
	if w.ext.Empty() {
		return nil
	}
	if err := o.awaitConfirmed(ctx, e, x); err != nil {
		return err
	}
	l := &a.local
	l.Res, l.Mode, l.Extent, l.Cause, l.Own = ldlm.ObjectRes(w.id), ldlm.PR, w.ext, ldlm.Local, false
	if w.write {
		l.Mode = ldlm.PW
	}
	l.By = ldlm.Asker{}
	if p.locks != nil {
		named := &scratchOf(e).object
		l.By = p.locks.Asker(named.User, named.Job)
		l.Cause, l.Own = p.locks.ID(), true
	}
	err := o.locks.Lock(ctx, e, l)
	if err == status.NotExist {
		return nil
	}
	if err == nil && w.write && p.locks != nil {
		if kind := o.admitLock(e, p.locks, l.Res, scratchOf(e).object.LayoutGen); kind != status.OK {
			o.unlock(e)
			return kind
		}
	}
	return err
}

// useLock checks the sender's own lock. One that is not there any more was taken away: what the request brings is too old.
func (o *OST) useLock(e *env.Env, a *access, p *peer, w wanted) error {
	if p.locks == nil {
		return status.Errorf(status.Protocol, "%s: a lock named by a peer that gets none", o.o.Name)
	}
	h := ldlm.Handle(w.lock)
	a.client, a.id, a.lock, a.called = p, w.id, h, false
	p.mu.Lock()
	p.working = append(p.working, w.id) // Before the check, so that awaitRequests misses no request that passes it.
	p.mu.Unlock()
	l, ok := o.locks.Namespace().Lock(p.locks.ID(), h)
	switch {
	case !ok || !l.Granted || l.Res != ldlm.ObjectRes(w.id):
		o.unlock(e)
		return status.BadHandle
	case !l.Desc.Extent.Overlaps(w.ext) && !w.ext.Empty(), w.write && !mayWrite(&l), l.Desc.Mode == ldlm.NL:
		o.unlock(e)
		return status.Errorf(status.Invalid, "%s: bytes %v of object %v under a %v lock on %v", o.o.Name, w.ext, w.id, l.Desc.Mode, l.Desc.Extent)
	}
	if w.write && l.Desc.Mode == ldlm.PR {
		// Its bytes change under other readers. Whoever wants the lock has called them back too; the memory guard has not.
		o.locks.Recall(e, &lockd.LocalLock{Res: l.Res, Mode: ldlm.PW, Extent: w.ext, Cause: p.locks.ID(), Own: true})
	}
	a.called = l.Blocked
	return nil
}

// mayWrite reports whether a lock allows its holder to write. A read lock does while it is called back: pages that were read under
// it and changed by a mapping are written back before it goes. They could not wait for a write lock: who waits for the
// read lock is ahead of it.
func mayWrite(l *ldlm.LockInfo) bool {
	return l.Desc.Mode&(ldlm.PW|ldlm.EX|ldlm.CW|ldlm.GROUP) != 0 || l.Desc.Mode == ldlm.PR && l.Blocked
}

// unlock ends what lock began. A lock that was called back gets more time: its holder is at work giving it back.
func (o *OST) unlock(e *env.Env) {
	a := &scratchOf(e).access
	o.locks.Unlock(e, &a.local)
	if a.hold != nil {
		a.hold.users.Done()
		a.hold = nil
	}
	p := a.client
	if p == nil {
		return
	}
	a.client = nil
	p.mu.Lock()
	if i := slices.Index(p.working, a.id); i >= 0 {
		last := len(p.working) - 1
		p.working[i] = p.working[last]
		p.working = p.working[:last]
	}
	p.mu.Unlock()
	if a.called {
		o.locks.Prolong(p.locks, a.lock)
	}
}

// objects are the objects as the lock namespace sees them.
type objects struct {
	versions versions
	disk     *diskCalls
	ctx      context.Context // ends with the OST
}

// stat takes a place at the disk for an object that is not in memory.
func (s objects) stat(e *env.Env, id fid.ObjectID) (ofd.Attr, error) {
	if a, known, err := s.versions.ofd.Objects.StatKnown(id); known {
		return a, err
	}
	if err := s.versions.undo.AwaitVersion(s.ctx, e, id); err != nil {
		return ofd.Attr{}, err
	}
	if !s.disk.try(fair.Flow{}, 0) {
		e.WillWait()
		if err := s.disk.await(s.ctx, fair.Flow{}, 0); err != nil {
			return ofd.Attr{}, err
		}
	}
	defer s.disk.leave(0)
	return s.versions.stat(e, id)
}

// LVB implements lockd.Objects.
func (s objects) LVB(e *env.Env, id fid.ObjectID, v *ldlm.LVB) error {
	a, err := s.stat(e, id)
	if err != nil {
		return err
	}
	*v = ldlm.LVB{
		Size: a.Size, Blocks: a.Blocks, BlocksAt: a.BlocksAt,
		Mtime: nanoseconds(a.Mtime), Atime: nanoseconds(a.Atime), Ctime: nanoseconds(a.Ctime),
	}
	return nil
}

// updateLVB tells the namespace of a change. An object that was destroyed meanwhile has nothing to tell.
func (o *OST) updateLVB(e *env.Env, id fid.ObjectID, shrink bool) error {
	if err := o.locks.Changed(e, id, shrink); !errors.Is(err, status.NotExist) {
		return err
	}
	return nil
}

// nanoseconds is a time in a lock value block; one outside of what 64 bits hold, years 1678 to 2262, is the nearest that they do.
func nanoseconds(t attr.Time) int64 {
	const most = math.MaxInt64/1_000_000_000 - 1
	return min(max(t.Sec, -most), most)*1_000_000_000 + int64(t.Nsec)
}

// Locks is the namespace, for figures and dumps.
func (o *OST) Locks() *lockd.Server { return o.locks }
