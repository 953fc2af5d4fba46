package osc

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// This file is the owner of what lies under the locks.

// errLost is what becomes of dirty data whose lock was lost: others may have changed the bytes since.
var errLost error = &status.Error{Kind: status.IO, Text: "osc: the target has evicted this client; data not yet written is dropped"}

// LockOptions configures an OSC's lock cache.
type LockOptions struct {
	// Name of the namespace in parameters; empty is the OSC's name and "-osc".
	Name string
	// Seed is random: see ldlm.Config.
	Seed uint64
	// Lease is until when the target leaves to this client what it has granted (rpc.Import.LeasedUntil); nil when nobody can say.
	Lease func() time.Time
	// KeptWaiting is that of lockcache.Options.
	KeptWaiting func() bool
}

// openLocks makes the lock cache.
func (c *OSC) openLocks(o *LockOptions) {
	name := o.Name
	if name == "" {
		name = c.o.Name + "-osc"
	}
	c.locks = lockcache.New(lockcache.Options{
		Name: name, Import: c.o.Import, Owner: owner{c}, Seed: o.Seed, Replay: true, NoEarly: true, Lease: o.Lease,
		KeptWaiting: o.KeptWaiting, Log: c.o.Log, Stats: c.o.Stats,
	})
}

// Callback serves the OST's calls, for rpc.ImportOptions.Callback.
func (c *OSC) Callback(e *env.Env, call *rpc.Call) error {
	if call.Header.Op == wire.OpQuotaRecall {
		return c.recallQuota(e, call)
	}
	if c.locks == nil {
		return status.NotSystem
	}
	return c.locks.Callback(e, call)
}

// Locks is the OSC's lock cache, nil when it uses the objects without locks.
func (c *OSC) Locks() *lockcache.Cache { return c.locks }

// Attach says whose kernel caches pages of the OST's objects. A Kernel is shared by the OSCs of a mount.
func (c *OSC) Attach(k *Kernel) { c.kernel.Store(k) }

// owner is the OSC as the lock cache sees it.
type owner struct{ c *OSC }

// Revoke implements lockcache.Owner: the kernel's pages go first, which brings the dirty ones here, then what is dirty here.
func (w owner) Revoke(ctx context.Context, r *lockcache.Revocation) {
	v, _ := r.Data.(*cover)
	if v == nil {
		return
	}
	c, e := w.c, r.Desc.Extent
	c.covers.remove(v)
	c.aheads.drop(v.id, e)
	c.dropPages(ctx, v, e)
	c.near.forget(v.id)
	if r.Why == lockcache.WhyEvicted {
		if v.epoch == c.epoch.Load() { // this lock alone was lost
			for _, o := range c.live.find(v.id, nil, nil) {
				o.lose(e)
			}
		}
		return
	}
	if r.Desc.Mode == ldlm.PR {
		return
	}
	for _, o := range c.live.find(v.id, nil, nil) {
		if r.Discard {
			o.Discard()
		}
		if err := o.Flush(ctx, e); err != nil { // the cache is being closed, and so is the OSC
			return
		}
	}
	c.missed.await(ctx, v.id)
}

func (c *OSC) dropPages(ctx context.Context, v *cover, e extent.Extent) {
	if k := c.kernel.Load(); k != nil {
		at := v.home.Load()
		if list := at.ranges(e, v.high.Load()); len(list) > 0 {
			k.Drop(ctx, at.file, list)
		}
	}
}

// UsedSince implements lockcache.User: hits in the kernel's cache match no lock.
func (w owner) UsedSince(_ ldlm.ResID, data any, age time.Duration) bool {
	v, _ := data.(*cover)
	k := w.c.kernel.Load()
	if v == nil || k == nil || v.high.Load() == 0 {
		return false
	}
	used := k.used.Load()
	return used != nil && (*used)(v.home.Load().file, age)
}

// Glimpse implements lockcache.Owner: what dirtyLocked counts, which may be nothing; the OST has all else.
func (w owner) Glimpse(res ldlm.ResID, _ any, to *ldlm.LVB) bool {
	list := w.c.live.find(res.Object(), nil, nil)
	for _, o := range list {
		o.mu.Lock()
		end, mtime := o.dirtyLocked()
		u := o.unsentLocked()
		blocks, _ := o.space.guess(u)
		unsent := blocks - o.space.blocks
		o.mu.Unlock()
		ns := nanoseconds(mtime)
		to.Size, to.Unsent = max(to.Size, end), max(to.Unsent, unsent)
		if to.BlocksAt == 0 || unsent > 0 {
			to.BlocksAt = u.at
		}
		to.Mtime, to.Ctime = max(to.Mtime, ns), max(to.Ctime, ns)
	}
	return true
}

// nanoseconds is a time as lock value blocks have it.
func nanoseconds(t attr.Time) int64 { return t.Sec*int64(time.Second) + int64(t.Nsec) }

// Lost implements lockcache.Owner: dirty data under lost locks is dropped, and its files are told once.
func (w owner) Lost() {
	c := w.c
	c.epoch.Add(1)
	c.covers.clear()
	c.aheads.dropAll()
	c.near.leave(c.near.link.Load())
	for _, o := range c.live.all(nil) {
		o.lose(extent.Extent{End: extent.EOF})
	}
}

// Silent implements lockcache.Owner.
func (w owner) Silent(ctx context.Context) {
	for _, l := range w.c.locks.Held(nil) {
		if v, _ := l.Data.(*cover); v != nil {
			w.c.dropPages(ctx, v, l.Desc.Extent)
		}
	}
}

// lose drops what is dirty or queued in e under locks. What is being sent is failed by the import or refused by the OST.
func (o *Object) lose(e extent.Extent) {
	o.mu.Lock()
	defer o.mu.Unlock()
	lost := false
	for _, i := range o.indexesLocked(e) {
		bl := o.blocks[i]
		for _, w := range bl.writes {
			if w.lock == 0 || !w.overlaps(e) {
				continue
			}
			w.lost = true
			if w.ticket == nil && !w.dropped {
				w.dropped, lost = true, true
			}
		}
		if o.cutLocked(bl, e) > 0 {
			lost = true
		}
	}
	if lost {
		o.holder.WriteFailed(fmt.Errorf("osc: %s: object %v: %w", o.osc.o.Name, o.id, errLost))
		o.osc.cache.announce()
	}
}

// dirtyLocked gives the end of what is dirty or unanswered, 0 for nothing, and its newest time. It leaves out writes that go through, which the
// OST counts once it has carried them out. It may still refuse one, and a lockless one may be waiting for a reader's lock.
func (o *Object) dirtyLocked() (end uint64, mtime attr.Time) {
	for _, bl := range o.blocks {
		if n := len(bl.dirty); n > 0 {
			end, mtime = max(end, bl.dirty[n-1].end), mtime.Later(bl.mtime)
		}
		for _, w := range bl.writes {
			if !w.dropped && w.ticket == nil {
				end, mtime = max(end, w.end), mtime.Later(w.mtime)
			}
		}
	}
	if o.curtain != nil && !o.curtain.lifted.Load() {
		end = min(end, o.shown)
	}
	return end, mtime
}
