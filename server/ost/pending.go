package ost

import (
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/store"
)

// pending is what an object has beside its record while it is active or a range of it is held. It is guarded by the object's mu.
type pending struct {
	held    []claim
	waiters int
	freed   sync.Cond

	// dirty are the segments that have changed since they were published, by number.
	dirty map[uint64]*segment
	// sealed is the size below which the table vouches for the blocks. A change below it waits for a mark.
	sealed uint64
	// mark is the published one; changes wait for transno markAt, which holds it.
	mark   mark
	markAt store.Transno
	// older and newer are the changes that are not known to be flushed. A flush that has begun covers none of newer, so a steady writer's
	// older one ends with each commit.
	older, newer run
	// syncing is the newest number that a sync of the object has set out to flush.
	syncing uint64
}

// claim is a range of an object that somebody holds, so that its bytes and sums agree for everybody else who takes it.
type claim struct {
	// ext is the bytes. The blocks that they touch are held.
	ext extent.Extent
	// changes says that the file is being changed; floor is then the least size that it has meanwhile.
	changes bool
	floor   uint64
}

// run is a series of changes.
type run struct {
	last     uint64        // the number of the newest, 0 if there is none
	floor    uint64        // the least size that the file had
	unmarked extent.Extent // spans those that lie in no region of the mark
}

func (r *run) add(s run) {
	if r.last == 0 {
		*r = s
	} else if s.last != 0 {
		*r = run{last: max(r.last, s.last), floor: min(r.floor, s.floor), unmarked: hull(r.unmarked, s.unmarked)}
	}
}

func (p *pending) runOf(c claim, number uint64) run {
	r := run{last: number, floor: c.floor}
	if !c.ext.Empty() && !p.mark.allows(c.ext) {
		r.unmarked = c.ext
	}
	return r
}

// unflushed joins all changes that may not be on disk, those that are running too.
func (p *pending) unflushed() (all run, exist bool) {
	all.add(p.older)
	all.add(p.newer)
	for _, c := range p.held {
		if c.changes {
			all.add(p.runOf(c, 1))
		}
	}
	return all, all.last != 0
}

// hold waits until nobody holds a block of c.ext, and takes them. For a change, c.floor is the size that it cuts to, or extent.EOF. The
// result is for letGo or finishLocked.
// Precondition: ob.io is held, and no other range of ob.
func (o *OST) hold(ob *object, c claim) claim {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.pending == nil {
		ob.pending = o.pendings.Get().(*pending)
		ob.pending.freed.L, ob.pending.sealed = &ob.mu, ob.rec.size
	}
	p, blocks := ob.pending, wholeBlocks(c.ext)
	for slices.ContainsFunc(p.held, func(h claim) bool { return wholeBlocks(h.ext).Overlaps(blocks) }) {
		p.waiters++
		p.freed.Wait()
		p.waiters--
	}
	c.floor = min(c.floor, uint64(ob.size.Load()))
	p.held = append(p.held, c)
	return c
}

// letGo ends hold for a claim that has changed nothing.
func (o *OST) letGo(ob *object, c claim) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	o.letGoLocked(ob, c)
}

func (o *OST) letGoLocked(ob *object, c claim) {
	p := ob.pending
	i := slices.Index(p.held, c)
	p.held = slices.Delete(p.held, i, i+1)
	if p.waiters > 0 {
		p.freed.Broadcast()
	}
	o.freePendingLocked(ob)
}

// finishLocked ends hold for a change that has just got its number.
func (o *OST) finishLocked(ob *object, c claim) {
	p := ob.pending
	if p.newer.last <= max(p.syncing, o.flushing.Load()) {
		p.older.add(p.newer)
		p.newer = run{}
	}
	p.newer.add(p.runOf(c, ob.seq))
	o.letGoLocked(ob, c)
}

// freePendingLocked gives ob.pending back if nothing needs it.
func (o *OST) freePendingLocked(ob *object) {
	p := ob.pending
	if p == nil || ob.active || len(p.held)+p.waiters+len(p.dirty) > 0 {
		return
	}
	*p = pending{held: p.held, dirty: p.dirty}
	ob.pending = nil
	o.pendings.Put(p)
}

// sealLocked adds to tx the object's record, its changed sums, and a mark over what has changed after number covers, up to which all is flushed.
// Precondition: as for putSumsLocked; the object is active.
func (o *OST) sealLocked(tx *store.Tx, e *env.Env, ob *object, covers uint64) {
	p := ob.pending
	if p.older.last <= covers {
		p.older = run{}
	}
	if p.newer.last <= covers {
		p.newer = run{}
	}
	ob.rec.size = uint64(ob.size.Load())
	m := mark{regions: p.mark.regions, count: p.mark.count}
	if all, exist := p.unflushed(); exist {
		// A cut that has not got its mark yet must still find that it needs one.
		p.sealed = max(p.sealed, min(all.floor, ob.rec.size))
		m.hasFloor, m.floor = true, p.sealed
		if below := all.unmarked.Intersect(extent.Extent{End: p.sealed}); !below.Empty() {
			m.unflushed = below
		}
	} else {
		p.sealed = ob.rec.size
	}
	if m != p.mark {
		o.putMarkLocked(tx, e, ob, m)
	}
	ob.putSumsLocked(tx, e)
	o.reachLocked(ob, covers)
	ob.saveLocked(tx, e)
	ob.covered = covers
}

// putMarkLocked adds an object's mark to tx. The object becomes active, so that a commit removes the mark again.
// Precondition: pubMu is held until tx is published.
func (o *OST) putMarkLocked(tx *store.Tx, e *env.Env, ob *object, m mark) {
	tx.Put(tableHot, objectKey(e, ob.id), m.append(e.Alloc(markBytesMax)[:0]))
	ob.pending.mark, ob.marked = m, true
	o.activateLocked(ob)
	o.arm()
}
