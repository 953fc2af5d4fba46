package ofd

import (
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/extent"
)

// pending is what an object has beside its record while it is active or a range of it is locked. The object's mu guards it.
type pending struct {
	locked   []rangeLock
	waiters  int
	unlocked sync.Cond

	// dirty has the segments that have changed since they were published, by index. It belongs to checksums.
	dirty map[uint64]*segment
	// intent belongs to intents.
	intent intent
}

// rangeLock is an exclusive lock on blocks of an object. Its holder finds their bytes and checksums in agreement.
type rangeLock struct {
	// ext is the bytes. The blocks that they touch are locked.
	ext extent.Extent
	// changes says that the file is being changed. floor is then the least size that it has meanwhile.
	changes bool
	floor   uint64
}

// rangeLocks grants range locks, and gives objects their pending state.
type rangeLocks struct {
	spare sync.Pool // of *pending
}

// lock waits until nobody has locked a block of l.ext, and locks them. For a change, l.floor is the size that it truncates
// to, or extent.EOF. The result is for unlock.
// Precondition: ob.io is held, and no other range lock of ob.
func (r *rangeLocks) lock(ob *Object, l rangeLock) rangeLock {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.pending == nil {
		ob.pending = r.newPending()
		ob.pending.unlocked.L = &ob.mu
		ob.pending.intent.sealed = ob.rec.size
	}
	p := ob.pending
	blocks := WholeBlocks(l.ext)
	conflicts := func(other rangeLock) bool { return WholeBlocks(other.ext).Overlaps(blocks) }
	for slices.ContainsFunc(p.locked, conflicts) {
		p.waiters++
		p.unlocked.Wait()
		p.waiters--
	}
	l.floor = min(l.floor, ob.Size())
	p.locked = append(p.locked, l)
	return l
}

func (r *rangeLocks) unlock(ob *Object, l rangeLock) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	r.unlockLocked(ob, l)
}

func (r *rangeLocks) unlockLocked(ob *Object, l rangeLock) {
	p := ob.pending
	i := slices.Index(p.locked, l)
	p.locked = slices.Delete(p.locked, i, i+1)
	if p.waiters > 0 {
		p.unlocked.Broadcast()
	}
	r.freePendingLocked(ob)
}

func (r *rangeLocks) newPending() *pending {
	if p, ok := r.spare.Get().(*pending); ok {
		return p
	}
	return &pending{dirty: map[uint64]*segment{}}
}

// freePendingLocked frees ob.pending if nothing needs it.
func (r *rangeLocks) freePendingLocked(ob *Object) {
	p := ob.pending
	if p == nil || ob.active || len(p.locked) > 0 || p.waiters > 0 || len(p.dirty) > 0 {
		return
	}
	*p = pending{locked: p.locked, dirty: p.dirty} // Both are empty, and keep their memory.
	ob.pending = nil
	r.spare.Put(p)
}
