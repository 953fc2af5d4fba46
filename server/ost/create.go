package ost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Bounds of one request of the MDT: the time it takes, and the memory, stay small whatever it asks.
const (
	// PrecreateMax is the largest batch of objects made by one request.
	PrecreateMax = 65536
	// jumpMax bounds how many ids one request can use up: an OST restored from an old copy skips those that its MDT has
	// used since; a wrong request cannot use up the numbers.
	jumpMax = 1 << 40
	// DestroyMax is the largest number of objects destroyed by one request.
	DestroyMax = 16384
)

func (o *OST) servePrecreate(e *env.Env, c *rpc.Call) error {
	m := &scratchOf(e).precreate
	m.Reset()
	if err := c.Decode(m); err != nil {
		return err
	}
	if m.ListUpto != 0 {
		return o.listOrphans(e, c, m)
	}
	g := o.group(m.Group)
	g.mu.Lock()
	defer g.mu.Unlock()
	if m.Orphans {
		if err := o.destroyOrphans(c.Context(), e, g, m); err != nil {
			return err
		}
	}
	if last := g.last.Load(); m.Upto > last && !m.Orphans {
		if m.Upto-last > jumpMax {
			return status.Errorf(status.Invalid, "%s: objects up to %d asked for, the last one is %d", o.o.Name, m.Upto, last)
		}
		if err := o.precreate(c.Context(), g, min(m.Used, m.Upto), m.Upto); err != nil {
			return err
		}
	}
	r := &scratchOf(e).precreateReply
	r.Reset()
	r.Last = g.last.Load()
	c.Reply = r
	return nil
}

// precreate makes the objects up to id upto and returns when files, folder entries and the last id are on disk. Ids that
// are skipped because more than PrecreateMax are asked for are never used. Those up to used are skipped too: files may list them, and
// only an OST that was put back from an older copy lacks them.
// Precondition: g.mu is held, upto is above the last id.
func (o *OST) precreate(ctx context.Context, g *group, used, upto uint64) error {
	if st, err := o.o.Device.Statfs(); err != nil {
		return err
	} else if st.Avail == 0 || st.FreeInodes == 0 {
		return status.Errorf(status.NoSpace, "%s is full: %d bytes and %d inodes free", o.o.Name, st.Avail, st.FreeInodes)
	}
	last := g.last.Load()
	if used > last {
		o.o.Log.Warn("this OST is older than its MDT and has lost objects: strake check names their files", "target", o.o.Name, "first", last+1, "last", used)
		last = used
	}
	from := last + 1
	if upto-last > PrecreateMax {
		from = upto - PrecreateMax + 1
	}
	ids := make([]fid.ObjectID, 0, upto-from+1)
	for id := from; id <= upto; id++ {
		ids = append(ids, fid.ObjectID{Group: g.id, ID: id})
	}
	if err := o.o.Device.Objects().Create(ids); err != nil {
		return fmt.Errorf("ost: making objects %d to %d: %w", from, upto, err)
	}
	if err := o.o.Device.Objects().Flush(ctx); err != nil {
		return fmt.Errorf("ost: flush of new objects: %w", err)
	}
	n, err := o.publishGroup(g, from, upto)
	if err == nil {
		err = o.o.Device.WaitCommitted(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("ost: last object id: %w", err)
	}
	g.last.Store(upto)
	o.stats.created.Add(int64(len(ids)))
	return nil
}

// publishGroup publishes a group's record with a new last id, and moves the fresh bound so that the range stays bounded.
func (o *OST) publishGroup(g *group, from, last uint64) (store.Transno, error) {
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	o.pubEnv.Reset()
	tx := o.o.Device.Begin(o.pubEnv)
	bound := g.fresh.Load()
	switch {
	case bound == g.last.Load():
		bound = from - 1
	case last-bound > o.o.FreshMax:
		// By half, so that the walk over the cache comes seldom.
		bound = max(bound, last-o.o.FreshMax/2)
	}
	bound = min(bound, from-1) // New objects are hot: their first write finds them so.
	if bound != g.fresh.Load() {
		o.raiseFresh(tx, o.pubEnv, g, bound)
	}
	key := binary.BigEndian.AppendUint32(o.pubEnv.Alloc(4)[:0], g.id)
	tx.Put(tableGroups, key, putGroup(o.pubEnv.Alloc(groupSize), last, bound))
	return target.Publish(o.o.Device, tx)
}

// destroyOrphans destroys the objects of a group above the last used id, or of these the ones up to m.Upto, if that is not 0.
// Precondition: g.mu is held.
func (o *OST) destroyOrphans(ctx context.Context, e *env.Env, g *group, m *wirepb.PrecreateRequest) error {
	used, last := m.Used, g.last.Load()
	if m.Upto != 0 {
		last = min(last, m.Upto)
	}
	if used >= last {
		return nil
	}
	ids, err := o.filesIn(ctx, g.id, used, last)
	if err == nil {
		// A record may have lost its file.
		from := fid.ObjectID{Group: g.id, ID: used + 1}.AppendKey(nil)
		to := fid.ObjectID{Group: g.id, ID: last + 1}.AppendKey(nil)
		err = store.ScanReadable(o.o.Device, e, store.Range{Table: tableObjects, From: from, To: to}, func(k, _ []byte) bool {
			if id, bad := fid.ObjectFromKey(k); bad == nil {
				ids = append(ids, id.ID)
			}
			return true
		}, func(*store.Damage) bool { return true })
	}
	if err != nil {
		return fmt.Errorf("ost: looking for orphans: %w", err)
	}
	slices.Sort(ids)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id uint64) bool {
		_, spared := slices.BinarySearch(m.Spared, id)
		return spared
	})
	if len(ids) > 0 {
		o.o.Log.Info("destroying orphans", "target", o.o.Name, "group", g.id, "above", used, "count", len(ids))
	}
	for len(ids) > 0 && ctx.Err() == nil {
		n := min(len(ids), destroyTx) // The MDT's successor waits for the batch that has begun.
		if err := o.destroy(e, g.id, ids[:n]); err != nil {
			return err
		}
		ids = ids[n:]
	}
	return ctx.Err()
}

// probeMax is the longest range of ids whose files are looked up one by one. A walk takes time for every object of the OST, while creates wait.
const probeMax = 4096

// filesIn returns the ids in (used, last] of a group that have a file.
func (o *OST) filesIn(ctx context.Context, group uint32, used, last uint64) (ids []uint64, err error) {
	objects := o.o.Device.Objects()
	if last-used > probeMax {
		err = objects.Walk(group, func(id fid.ObjectID) bool {
			if id.ID > used && id.ID <= last {
				ids = append(ids, id.ID)
			}
			return ctx.Err() == nil
		})
		return ids, err
	}
	for id := used + 1; id <= last; id++ {
		h, err := objects.Open(fid.ObjectID{Group: group, ID: id})
		if err == nil {
			_ = h.Close() // Nothing was written.
		}
		if !errors.Is(err, store.ErrNotFound) { // A file that does not open can still be removed.
			ids = append(ids, id)
		}
	}
	return ids, nil
}

func (o *OST) serveDestroy(e *env.Env, c *rpc.Call) error {
	m := &scratchOf(e).destroy
	ids := m.Ids[:0]
	m.Reset()
	m.Ids = ids
	if err := c.Decode(m); err != nil {
		return err
	}
	if len(m.Ids) > DestroyMax {
		return status.Errorf(status.Invalid, "%s: %d objects to destroy at once, at most %d", o.o.Name, len(m.Ids), DestroyMax)
	}
	last := o.group(m.Group).last.Load()
	for _, id := range m.Ids {
		if id == 0 || id > last {
			return status.Errorf(status.Invalid, "%s: object %v to destroy was never made", o.o.Name, fid.ObjectID{Group: m.Group, ID: id})
		}
	}
	if err := o.destroy(e, m.Group, m.Ids); err != nil {
		return err
	}
	c.Transno = wire.Transno(o.next())
	return nil
}

// destroyTx bounds the objects whose records go in one transaction.
const destroyTx = 256

// destroy removes objects: records, marks, what they charge, sums and files. A record is gone from the disk before its file, so that a record
// without a file always means a loss.
func (o *OST) destroy(e *env.Env, group uint32, ids []uint64) error {
	held := make([]*object, 0, min(len(ids), destroyTx))
	for len(ids) > 0 {
		n := min(len(ids), destroyTx)
		held = held[:0]
		var err error
		for _, id := range ids[:n] {
			ob := o.cache.get(fid.ObjectID{Group: group, ID: id})
			held = append(held, ob)
			if err = o.retire(e, ob); err != nil {
				break
			}
		}
		if err == nil {
			err = o.erase(e, held)
		}
		for _, ob := range held {
			o.cache.put(ob)
		}
		if err != nil {
			return fmt.Errorf("ost: destroy: %w", err)
		}
		for _, id := range ids[:n] {
			o.locks.Destroyed(e, ldlm.ObjectRes(fid.ObjectID{Group: group, ID: id}))
		}
		o.stats.destroyed.Add(int64(n))
		ids = ids[n:]
		e.Reset()
	}
	return nil
}

// retire ends the use of an object; what runs on it ends first, what comes later finds it gone.
func (o *OST) retire(e *env.Env, ob *object) error {
	ob.io.Lock()
	defer ob.io.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !ob.stated && !ob.gone {
		if err := o.loadRecordLocked(e, ob); err != nil {
			return fmt.Errorf("object %v: %w", ob.id, err)
		}
	}
	if !ob.gone && ob.rec.owned {
		o.o.Accounts.Charge(ob.rec.ids(), -ob.bytesLocked(), -1)
	}
	ob.gone = true
	ob.loaded.Store(false)
	if ob.h != nil {
		ob.h.Close() //nolint:errcheck // The file is about to go.
		ob.h = nil
	}
	return nil
}

// erase removes all that is stored of objects that are gone.
func (o *OST) erase(e *env.Env, obs []*object) error {
	dev := o.o.Device
	n, err := o.forget(e, obs)
	tx := dev.Begin(e)
	for _, ob := range obs {
		if err == nil {
			err = deleteSums(dev, tx, e, ob.id)
		}
	}
	if err == nil && !tx.Empty() {
		_, err = target.Publish(dev, tx)
	}
	if err == nil && n > dev.Committed() {
		e.WillWait()
		err = dev.WaitCommitted(o.ctx, n)
	}
	if err != nil {
		return err
	}
	for _, ob := range obs {
		if err := dev.Objects().Remove(ob.id); err != nil && !errors.Is(err, store.ErrNotFound) {
			return fmt.Errorf("object %v: %w", ob.id, err)
		}
	}
	return nil
}

// forget removes the records and marks of objects that are gone. It returns the newest transno that has removed any.
func (o *OST) forget(e *env.Env, obs []*object) (store.Transno, error) {
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	tx := o.o.Device.Begin(e)
	for _, ob := range obs {
		ob.mu.Lock()
		if ob.recorded {
			addUsage(tx, e, &ob.saved, -int64(ob.saved.blocks), -1)
		}
		if ob.recorded || ob.unreadable {
			tx.Delete(tableObjects, objectKey(e, ob.id))
			ob.recorded, ob.unreadable = false, false
		}
		if ob.marked {
			tx.Delete(tableHot, objectKey(e, ob.id))
			ob.marked = false
		}
		ob.mu.Unlock()
	}
	if tx.Empty() {
		return o.forgotAt, nil // Another request may have removed them a moment ago.
	}
	n, err := target.Publish(o.o.Device, tx)
	o.forgotAt = n
	return n, err
}
