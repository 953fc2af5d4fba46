package osc

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// cover is what an OSC keeps with a lock: which bytes of which file lie under it, and what the lock told of the object. It
// outlives the file's Objects, because pages stay in the kernel's cache under unused locks.
type cover struct {
	id fid.ObjectID
	// home is the object's place as of the lock's last use: first, until an exchange of layouts gives the object to another file.
	home  atomic.Pointer[home]
	first home
	epoch uint64 // OSC.epoch when it was asked for
	// capability is what it was asked for with; it does not change once the lock is granted.
	capability []byte

	// size is the object's size plus 1, 0 when it is not known. Once known it follows own changes alone: while the lock is held nobody
	// else makes the object shorter than what of it lies under the lock. Written with mu held.
	size atomic.Uint64
	// grantedAt is Pin.GrantedAt.
	grantedAt atomic.Uint64
	// high is behind the last byte that the kernel may have cached under the lock.
	high atomic.Uint64

	mu  sync.Mutex
	lvb ldlm.LVB // guarded by mu: as granted, with own changes; its size is not kept up
	own changed  // guarded by mu
	// old says that the blocks are those of an earlier start of the OST, which may count them anew. guarded by mu
	old bool
	// grown is the end of the longest write that own counts. guarded by mu
	grown uint64

	next *cover // guarded by covers.mu
}

// home is the place of an object in a file. It does not change.
type home struct {
	file   fid.FID
	comp   *layout.Component // nil: nothing of the kernel's lies in it
	stripe layout.StripeIndex
}

// changed counts this client's changes of an object that a size on its way here may not hold: whoever asks remembers what it was.
type changed struct {
	writes uint32 // that ended while the size was not known, or without a lock
	cuts   uint32
}

// told enters the LVB that came with the lock, whose cover has been among the covers since before it was asked for.
func (v *cover) told(l *ldlm.LVB) {
	v.mu.Lock()
	defer v.mu.Unlock()
	old := v.lvb
	if v.size.Load() == 0 {
		v.lvb = *l
	}
	v.lvb.Mtime, v.lvb.Ctime = max(l.Mtime, old.Mtime), max(l.Ctime, old.Ctime)
	v.lvb.Blocks, v.lvb.BlocksAt = old.Blocks, old.BlocksAt
	v.countLocked(l.Blocks, l.BlocksAt)
	v.settleLocked(l.Size, changed{})
}

// asked enters what the OST has answered, under the lock on the whole object, to a question from when own was what it is here. The
// size is that with what is dirty here.
func (v *cover) asked(g *Glimpse, size uint64, own changed) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lvb.Mtime = max(v.lvb.Mtime, nanoseconds(g.Mtime))
	v.lvb.Ctime = max(v.lvb.Ctime, nanoseconds(g.Ctime))
	v.countLocked(g.Blocks, g.BlocksAt)
	v.settleLocked(size, own)
}

// countLocked enters the object's blocks as of at, unless newer ones are known.
func (v *cover) countLocked(blocks, at uint64) {
	if at >= v.lvb.BlocksAt {
		v.lvb.Blocks, v.lvb.BlocksAt, v.old = blocks, at, false
	}
}

// changes is what to give to asked, or cut, after the answer.
func (v *cover) changes() changed {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.own
}

// settleLocked makes an answered size known. One that is known already is as new or newer. An answer from before a cut says nothing,
// and neither does one that may not hold a write: it may also be that somebody has cut off what was written.
func (v *cover) settleLocked(size uint64, own changed) {
	if v.size.Load() == 0 && v.own.cuts == own.cuts && (v.own.writes == own.writes || v.grown <= size) {
		v.size.Store(size + 1)
	}
}

// cut notes that this client has made size the object's size, asked for when own was what it is here: a write without a lock that ended
// meanwhile may have come before it or after.
func (v *cover) cut(size uint64, own changed) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.own.cuts++
	if v.own.writes != own.writes && v.grown > size {
		v.size.Store(0)
		return
	}
	v.size.Store(size + 1)
}

// raise grows a known size to end at least: a write has ended whose own lock kept others from cutting there.
func (v *cover) raise(end uint64) {
	if end < v.size.Load() {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if old := v.size.Load(); old != 0 {
		v.size.Store(max(old, end+1))
		return
	}
	v.noteLocked(end)
}

// doubt is raise for a write without a lock: when its answer is heard of, somebody else may have cut the object already, before
// this lock was granted. So a size that does not hold it is not known any more.
func (v *cover) doubt(end uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.noteLocked(end)
	if end >= v.size.Load() {
		v.size.Store(0)
	}
}

// lost takes back what raise was told of a write up to end that the OST has not taken: the size is not known any more if that was its end, nor
// by an answer that may count the write.
func (v *cover) lost(end uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.own.cuts++
	if end+1 >= v.size.Load() {
		v.size.Store(0)
	}
}

func (v *cover) noteLocked(end uint64) {
	v.own.writes++
	v.grown = max(v.grown, end)
}

// touch notes that the kernel may cache bytes up to end.
func (v *cover) touch(end uint64) {
	for {
		old := v.high.Load()
		if end <= old || v.high.CompareAndSwap(old, end) {
			return
		}
	}
}

// rangesMax bounds the ranges of a file that are dropped one by one; more are dropped as one, with what lies between them.
const rangesMax = 256

// ranges gives the file's bytes that lie in the object's e below high, which the kernel may have cached. They are given stripe by
// stripe: a mapped page of another stripe, dropped with them, would be written back, and that may need a lock whose holder
// waits for the one being revoked.
func (v *home) ranges(e extent.Extent, high uint64) []extent.Extent {
	if v.comp == nil {
		return nil
	}
	e = e.Intersect(v.comp.ObjectExtent(v.stripe, v.comp.Extent)) // In front of a later component's bytes lie others'.
	if e.End = min(e.End, high); e.Empty() {
		return nil
	}
	size := v.comp.StripeSize
	from := func(at uint64) uint64 { return v.comp.FileOffset(v.stripe, at) }
	pieces := (e.End-1)/size - e.Start/size + 1
	if len(v.comp.Stripes) == 1 || pieces > rangesMax {
		return []extent.Extent{{Start: from(e.Start), End: from(e.End-1) + 1}}
	}
	list := make([]extent.Extent, 0, pieces)
	for at := e.Start; at < e.End; {
		end := min(e.End, (at/size+1)*size)
		list = append(list, extent.Extent{Start: from(at), End: from(end-1) + 1})
		at = end
	}
	return list
}

// covers finds the covers of an object's locks, and of those that are being asked for: what changes the object meanwhile has to be
// known with the answer.
type covers struct {
	mu sync.Mutex
	of map[fid.ObjectID]*cover // guarded by mu
}

// ensure adds v if it is not in.
func (c *covers) ensure(v *cover) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for x := c.of[v.id]; x != nil; x = x.next {
		if x == v {
			return
		}
	}
	c.addLocked(v)
}

func (c *covers) add(v *cover) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addLocked(v)
}

func (c *covers) addLocked(v *cover) {
	if c.of == nil {
		c.of = make(map[fid.ObjectID]*cover)
	}
	v.next = c.of[v.id]
	c.of[v.id] = v
}

// remove takes v out, if it is in.
func (c *covers) remove(v *cover) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.of[v.id]
	if at == v {
		if v.next == nil {
			delete(c.of, v.id)
		} else {
			c.of[v.id] = v.next
		}
		v.next = nil
		return
	}
	for ; at != nil; at = at.next {
		if at.next == v {
			at.next, v.next = v.next, nil
			return
		}
	}
}

// doubt tells all locks of an object of a write without a lock that ends at end.
func (c *covers) doubt(id fid.ObjectID, end uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for v := c.of[id]; v != nil; v = v.next {
		v.doubt(end)
	}
}

// wrote tells all locks of an object of an answered write.
func (c *covers) wrote(w *write) {
	mtime := nanoseconds(w.mtime)
	c.mu.Lock()
	defer c.mu.Unlock()
	for v := c.of[w.obj.id]; v != nil; v = v.next {
		if w.lock != 0 {
			v.raise(w.end)
		} else {
			v.doubt(w.end)
		}
		v.mu.Lock()
		v.countLocked(w.reply.Blocks, w.reply.BlocksAt)
		v.lvb.Mtime, v.lvb.Ctime = max(v.lvb.Mtime, mtime), max(v.lvb.Ctime, mtime)
		v.mu.Unlock()
	}
}

// lost tells all locks of an object of a write that the OST has not taken.
func (c *covers) lost(w *write) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for v := c.of[w.obj.id]; v != nil; v = v.next {
		v.lost(w.end)
	}
}

// changed tells all locks of an object what the OST said of it after a punch, truncate or fallocate.
func (c *covers) changed(id fid.ObjectID, r *wirepb.ObjectReply, mtime int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for v := c.of[id]; v != nil; v = v.next {
		v.mu.Lock()
		v.countLocked(r.Blocks, r.BlocksAt)
		v.lvb.Mtime, v.lvb.Ctime = max(v.lvb.Mtime, mtime), max(v.lvb.Ctime, mtime)
		v.mu.Unlock()
	}
}

// hotTime is longer than an OST keeps the mark of an object after its last change. Fresh objects are hot for longer.
const hotTime = 30 * time.Second

// restarted notes that the OST has been started again: what it had told of blocks may not be what it charges now. It returns the files that were changed
// last. The OST may have counted these anew, also where nothing is left to replay.
func (c *covers) restarted() (hot []fid.FID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed, newest := map[fid.FID]int64{}, int64(0)
	for _, v := range c.of {
		for ; v != nil; v = v.next {
			v.mu.Lock()
			v.old = true
			file := v.home.Load().file
			changed[file], newest = max(changed[file], v.lvb.Ctime), max(newest, v.lvb.Ctime)
			v.mu.Unlock()
		}
	}
	for f, at := range changed {
		if at > 0 && at > newest-int64(hotTime) {
			hot = append(hot, f)
		}
	}
	return hot
}

func (c *covers) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.of)
}
