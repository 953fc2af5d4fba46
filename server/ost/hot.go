package ost

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// beginChange takes the range of a change, and waits until the object's mark allows it and is on disk. Objects marked at the same time share one
// commit of the tables. cut is the size that it cuts the object to, or extent.EOF. Unless it fails, finishLocked follows.
// Precondition: ob is loaded and ob.io is held, shared or whole.
func (o *OST) beginChange(ctx context.Context, e *env.Env, ob *object, ext extent.Extent, cut uint64) (claim, error) {
	c := o.hold(ob, claim{ext: ext, changes: true, floor: cut})
	if err := o.beforeChange(e, ob, ext.Start); err != nil {
		o.letGo(ob, c)
		return c, err
	}
	ob.mu.Lock()
	_, needed := ob.markForLocked(c)
	n := ob.pending.markAt
	ob.mu.Unlock()
	var err error
	if needed {
		n, err = o.publishMark(ob, c)
	}
	if err == nil && n != 0 && n > o.o.Device.Committed() {
		err = o.o.Device.WaitCommitted(ctx, n)
	}
	if err != nil {
		o.letGo(ob, c)
		return c, fmt.Errorf("ost: marking object %v hot: %w", ob.id, err)
	}
	if needed {
		ob.hot.Store(true)
	}
	return c, nil
}

// markForLocked is the mark that a change needs, and whether that is to be published.
func (ob *object) markForLocked(c claim) (m mark, needed bool) {
	p := ob.pending
	m = p.mark
	switch {
	case c.floor < p.sealed:
		m.hasFloor, m.floor = true, c.floor
	case !c.ext.Empty() && c.ext.Start < p.sealed && !m.allows(c.ext):
		m.add(c.ext)
	default:
		return m, !ob.hot.Load()
	}
	return m, true
}

// publishMark publishes the mark that a change needs, and returns the transno to wait for.
func (o *OST) publishMark(ob *object, c claim) (store.Transno, error) {
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	p := ob.pending
	m, needed := ob.markForLocked(c)
	if !needed {
		return p.markAt, nil
	}
	o.pubEnv.Reset()
	tx := o.o.Device.Begin(o.pubEnv)
	o.putMarkLocked(tx, o.pubEnv, ob, m)
	n, err := target.Publish(o.o.Device, tx)
	p.markAt, p.sealed = n, min(p.sealed, c.floor)
	o.stats.heated.Inc()
	return n, err
}

// hotValue is a mark that names no blocks.
var hotValue = []byte{tableVersion}

// raiseFresh moves a group's fresh bound up. Objects below it that are hot without a mark get one in tx, or are cold.
// Precondition: pubMu is held and tx is published, with the group's record, before it is given back.
func (o *OST) raiseFresh(tx *store.Tx, e *env.Env, g *group, bound uint64) {
	g.fresh.Store(bound) // Before the walk: who loads an object later sees the new bound.
	wanted := func(ob *object) bool {
		// One without a user is not being loaded: what it says of itself holds.
		return ob.id.Group == g.id && ob.id.ID <= bound && (ob.refs > 0 || ob.hot.Load())
	}
	o.cache.each(wanted, func(ob *object) {
		whole := ob.io.TryLock() // False: somebody writes, or is about to.
		ob.mu.Lock()
		if ob.stated && ob.hot.Load() && !ob.marked {
			if whole && !ob.active {
				ob.hot.Store(false)
			} else {
				tx.Put(tableHot, objectKey(e, ob.id), hotValue)
				ob.marked = true
			}
		}
		ob.mu.Unlock()
		if whole {
			ob.io.Unlock()
		}
	})
}
