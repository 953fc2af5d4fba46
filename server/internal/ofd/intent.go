package ofd

import (
	"context"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/store"
)

// intents keeps the write-intent marks. A mark tells recovery which blocks of an object may not match their stored
// checksums, so it must be on disk before they change.
//
//   - A change behind the sealed size needs only some mark, or the fresh range: recovery looks behind the recorded size.
//   - An overwrite below the sealed size needs a region in the mark.
//   - A truncate below the sealed size needs a floor in the mark.
type intents struct {
	tables   *tables
	cache    *Cache
	groups   *Groups
	transnos *Transnos
	active   *activeList
	metrics  *metrics
}

// intent is the state of one object's mark.
type intent struct {
	// sealed is the size below which the tables vouch for the blocks.
	sealed uint64
	// mark is the published one. Changes wait until the store has committed markAt, which holds it.
	mark   mark
	markAt store.Transno
	// older and newer are the changes that are not known to be flushed. A flush that has begun covers none of newer, so
	// with a steady writer each commit still ends older.
	older, newer changeSet
	// syncing is the newest transno that a Sync of the object has set out to flush.
	syncing uint64
}

// changeSet summarizes changes of one object.
type changeSet struct {
	last     uint64        // the transno of the newest, 0 if there is none
	floor    uint64        // the least size that the file had
	unmarked extent.Extent // spans those that lie in no region of the mark
}

func (s *changeSet) add(other changeSet) {
	switch {
	case s.last == 0:
		*s = other
	case other.last != 0:
		s.last = max(s.last, other.last)
		s.floor = min(s.floor, other.floor)
		s.unmarked = hull(s.unmarked, other.unmarked)
	}
}

// changeOf is the set of the one change that runs under l.
func (i *intent) changeOf(l rangeLock, transno uint64) changeSet {
	s := changeSet{last: transno, floor: l.floor}
	if !l.ext.Empty() && !i.mark.allows(l.ext) {
		s.unmarked = l.ext
	}
	return s
}

// markFor returns the mark that a change needs, and whether that has to be published. writable is Object.writable.
func (i *intent) markFor(l rangeLock, writable bool) (m mark, needed bool) {
	m = i.mark
	switch {
	case l.floor < i.sealed:
		m.setFloor(l.floor)
	case !l.ext.Empty() && l.ext.Start < i.sealed && !m.allows(l.ext):
		m.addRegion(l.ext)
	default:
		return m, !writable
	}
	return m, true
}

// unflushed joins all changes that may not be on disk, including those that are running.
func (p *pending) unflushed() (all changeSet, exist bool) {
	all.add(p.intent.older)
	all.add(p.intent.newer)
	for _, l := range p.locked {
		if l.changes {
			all.add(p.intent.changeOf(l, 1)) // It has no transno yet.
		}
	}
	return all, all.last != 0
}

// await returns when a mark that allows the change under l is on disk. Objects that are marked at the same time share one
// commit of the store.
func (m *intents) await(ctx context.Context, ob *Object, l rangeLock) error {
	ob.mu.Lock()
	_, needed := ob.pending.intent.markFor(l, ob.writable.Load())
	markAt := ob.pending.intent.markAt // Another change may have published the mark, and still be waiting for it.
	ob.mu.Unlock()
	if needed {
		var err error
		if markAt, err = m.publish(ob, l); err != nil {
			return err
		}
	}
	if markAt != 0 && markAt > m.tables.dev.Committed() {
		if err := m.tables.dev.WaitCommitted(ctx, markAt); err != nil {
			return err
		}
	}
	if needed {
		ob.writable.Store(true) // Only now is the mark on disk.
	}
	return nil
}

// publish publishes the mark that a change needs, and returns the store's transno to wait for.
func (m *intents) publish(ob *Object, l rangeLock) (store.Transno, error) {
	m.tables.mu.Lock()
	defer m.tables.mu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	i := &ob.pending.intent
	next, needed := i.markFor(l, ob.writable.Load()) // A commit or another change may have come since await looked.
	if !needed {
		return i.markAt, nil
	}
	tx, e := m.tables.beginLocked()
	m.putLocked(tx, e, ob, next)
	n, err := m.tables.publish(tx)
	i.markAt = n
	i.sealed = min(i.sealed, l.floor)
	m.metrics.marks.Inc()
	return n, err
}

// putLocked adds an object's mark to tx. The object becomes active, so that a commit removes the mark again.
// Precondition: tables.mu is held until tx is published.
func (m *intents) putLocked(tx *store.Tx, e *env.Env, ob *Object, next mark) {
	tx.Put(TableMarks, objectKey(e, ob.id), next.append(e.Alloc(markBytesMax)[:0]))
	ob.pending.intent.mark = next
	ob.marked = true
	m.active.addLocked(ob)
	m.transnos.scheduleCommit()
}

// noteChangeLocked notes that the change under l has ended, with the object's newest transno.
func (m *intents) noteChangeLocked(ob *Object, l rangeLock) {
	i := &ob.pending.intent
	if i.newer.last <= max(i.syncing, m.transnos.flushing.Load()) { // A flush covers all of newer, but not this change.
		i.older.add(i.newer)
		i.newer = changeSet{}
	}
	i.newer.add(i.changeOf(l, ob.transno))
}

// sealLocked raises the sealed size after a flush up to transno covers. tx stores the newest checksums, some of which may
// be of bytes that the flush has missed, so it also gets a mark over those.
// Precondition: tables.mu is held until tx is published, and ob.rec.size is the size that tx stores.
func (m *intents) sealLocked(tx *store.Tx, e *env.Env, ob *Object, covers uint64) {
	i := &ob.pending.intent
	if i.older.last <= covers {
		i.older = changeSet{}
	}
	if i.newer.last <= covers {
		i.newer = changeSet{}
	}
	next := mark{regions: i.mark.regions, count: i.mark.count}
	if changes, exist := ob.pending.unflushed(); exist {
		// The sealed size never falls here: a truncate that has no mark yet must still find that it needs one.
		i.sealed = max(i.sealed, min(changes.floor, ob.rec.size))
		next.setFloor(i.sealed)
		if below := changes.unmarked.Intersect(extent.Extent{End: i.sealed}); !below.Empty() {
			next.unflushed = below
		}
	} else {
		i.sealed = ob.rec.size
	}
	if next != i.mark {
		m.putLocked(tx, e, ob, next)
	}
}

// removeLocked adds to tx the removal of an object's mark, if it has one.
// Precondition: all of its changes are stored. tables.mu is held, and no change can begin, until tx is published.
func (m *intents) removeLocked(tx *store.Tx, e *env.Env, ob *Object) {
	if !ob.marked {
		return
	}
	tx.Delete(TableMarks, objectKey(e, ob.id))
	ob.marked = false
	ob.writable.Store(m.groups.isFresh(ob.id))
}

// raiseFresh makes a group's fresh range begin behind bound. Objects that leave it get a mark in tx if they are in use.
// The others need one before their next change.
// Precondition: tables.mu is held until tx is published, with the group's record.
func (m *intents) raiseFresh(tx *store.Tx, e *env.Env, g *group, bound uint64) {
	g.fresh.Store(bound) // Before the walk: an object that the walk misses is loaded later, and sees the new bound.
	leaves := func(ob *Object) bool {
		// An object without references is not being loaded, so its writable flag is final.
		return ob.id.Group == g.id && ob.id.ID <= bound && (ob.refs > 0 || ob.writable.Load())
	}
	m.cache.each(leaves, func(ob *Object) {
		unused := ob.io.TryLock() // Otherwise somebody writes, or is about to.
		if unused {
			defer ob.io.Unlock()
		}
		ob.mu.Lock()
		defer ob.mu.Unlock()
		switch {
		case !ob.known || !ob.writable.Load() || ob.marked:
		case unused && !ob.active:
			ob.writable.Store(false)
		default:
			tx.Put(TableMarks, objectKey(e, ob.id), versionOnly)
			ob.marked = true
		}
	})
}
