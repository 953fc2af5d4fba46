package ost

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// This file reads the tables at a start, and finds the objects that they may be wrong about.

// lastRun is what the tables tell of the OST's last run.
type lastRun struct {
	// clean says that it was stopped cleanly.
	clean bool
	// unsummed says that it kept no checksums: the tables are of format 3 or older.
	unsummed bool
	// rolledBack says that the database has lost commits.
	rolledBack bool
	// blind says that the marks and groups do not tell which objects were hot.
	blind bool
	// marksLost says that an object without a mark may have had one. It implies blind.
	marksLost bool
	// flushed is a time before which every change is in the tables; zero if that is not known.
	flushed time.Time
}

// mayHaveDestroyed reports whether a record without a file can be that of a destroyed object.
func (l lastRun) mayHaveDestroyed() bool { return l.unsummed || l.rolledBack }

// markOf is the mark by which an object with a file of size bytes is settled, given the one that was found. behind says that its file may have
// changed in any way. For an object without a record it also decides what the tables vouch for.
func (l lastRun) markOf(ob *object, found mark, size uint64) (m mark, behind bool) {
	untracked := l.rolledBack || !l.clean && (l.marksLost && found == mark{} || l.blind && !ob.recorded || ob.unreadable)
	behind = l.unsummed && !l.clean || untracked && (!l.flushed.IsZero() || l.rolledBack) && changedSince(ob.h, l.flushed)
	if !ob.recorded && (l.unsummed || l.blind || l.rolledBack || ob.unreadable) {
		ob.rec.summed, ob.rec.size, ob.rec.adopted = false, cmp.Or(storedDigest(ob.h).size, size), !l.unsummed
	}
	if behind {
		return mark{hasFloor: true}, true
	}
	return found, false
}

// rollingBack is a device whose database can fall back to an older commit.
type rollingBack interface {
	RolledBack() (boltdev.Restored, bool)
	TakenNote() error
}

// readLastRun reads the records of the whole.
func readLastRun(dev store.Device) (l lastRun, committed uint64, err error) {
	if r, ok := dev.(rollingBack); ok {
		_, l.rolledBack = r.RolledBack()
	}
	e := env.New()
	v, err := dev.Get(e, tableMeta, metaKey)
	found := err == nil
	switch {
	case found:
		l.clean, committed, _ = DecodeMeta(metaKey, v) // One that does not decode is taken for that of a crash.
	case errors.Is(err, store.ErrNotFound):
		l.blind, l.marksLost = true, true // A new device, or tables that were lost.
	case !errors.Is(err, store.ErrDamaged):
		return l, 0, err
	}
	l.clean = l.clean && !l.rolledBack
	switch v, err := dev.Get(e, tableMeta, flushedKey); {
	case err == nil:
		l.flushed, _ = DecodeFlushed(flushedKey, v)
	case errors.Is(err, store.ErrNotFound):
		l.unsummed = found
	case !errors.Is(err, store.ErrDamaged):
		return l, 0, err
	}
	return l, committed, nil
}

// recover makes the tables agree with the object files, and waits until they are on disk. With all it looks at every file.
func (o *OST) recover(ctx context.Context, all bool) (lastRun, error) {
	last, committed, err := readLastRun(o.o.Device)
	if err != nil {
		return last, fmt.Errorf("reading the tables: %w", err)
	}
	o.committed.Store(committed)
	damaged, err := o.loadGroups()
	if err != nil {
		return last, fmt.Errorf("reading the tables: %w", err)
	}
	last.blind = last.blind || damaged || all
	if !last.clean || last.blind {
		if err := o.rescanAll(ctx, last); err != nil {
			return last, fmt.Errorf("looking at objects after a crash: %w", err)
		}
	}
	tablesLost := last.marksLost && o.group(0).last.Load() > 0 // A new device has no objects.
	if err := o.standing.load(o.o.Device, committed, last.rolledBack || tablesLost); err != nil {
		return last, fmt.Errorf("reading the tables: %w", err)
	}
	if last.unsummed {
		err = o.listUnsummed(env.New(), fid.ObjectID{})
	}
	return last, err
}

// takeNote tells the device that the OST has dealt with a rollback.
// Precondition: what recover has published is on disk.
func (o *OST) takeNote(last lastRun) error {
	if !last.rolledBack {
		return nil
	}
	o.o.Log.Warn("the database had fallen back to an older state: the records now follow the object files", "target", o.o.Name)
	return o.o.Device.(rollingBack).TakenNote()
}

// loadGroups reads the groups, and reports whether some may be lost.
func (o *OST) loadGroups() (damaged bool, err error) {
	lost := func(key []byte) bool {
		damaged = true
		if len(key) == 4 {
			o.group(binary.BigEndian.Uint32(key))
		}
		return true
	}
	err = store.ScanReadable(o.o.Device, env.New(), store.Range{Table: tableGroups}, func(k, v []byte) bool {
		id, stored, err := DecodeGroup(k, v)
		if err != nil {
			return lost(k)
		}
		g := o.group(id)
		g.last.Store(stored.Last)
		g.fresh.Store(stored.Fresh)
		return true
	}, func(d *store.Damage) bool { return lost(d.From) })
	return damaged, err
}

// readMarks returns the marked objects, and whether marks are lost.
func readMarks(kv store.KV) (marked map[fid.ObjectID]mark, damaged bool, err error) {
	marked = map[fid.ObjectID]mark{}
	add := func(k, v []byte) bool {
		if id, err := fid.ObjectFromKey(k); err == nil && len(k) == fid.ObjectKeySize {
			var m mark
			damaged = m.parse(v) != nil || damaged
			marked[id] = m
		}
		return true
	}
	err = store.ScanReadable(kv, env.New(), store.Range{Table: tableHot}, add, func(d *store.Damage) bool {
		damaged = true
		if _, err := kv.Get(env.New(), tableHot, d.From); errors.Is(err, store.ErrDamaged) {
			add(d.From, nil) // So that it is removed.
		}
		return true
	})
	return marked, damaged, err
}

// rescanAll rescans the objects that were hot, or all if it is not known which those were.
func (o *OST) rescanAll(ctx context.Context, last lastRun) error {
	// The host may know blocks only after its flush: the crash may have been the process's alone.
	if err := o.o.Device.Objects().Flush(ctx); err != nil {
		return err
	}
	marked, damaged, err := readMarks(o.o.Device)
	if err != nil {
		return err
	}
	last.blind, last.marksLost = last.blind || damaged, last.marksLost || damaged
	ids := slices.Collect(maps.Keys(marked))
	if last.blind || last.rolledBack {
		if ids, err = o.everyObject(ids); err != nil {
			return err
		}
	} else {
		for _, g := range o.groups {
			for id := g.fresh.Load() + 1; id <= g.last.Load(); id++ {
				ids = append(ids, fid.ObjectID{Group: g.id, ID: id})
			}
		}
	}
	slices.SortFunc(ids, func(a, b fid.ObjectID) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ID, b.ID)) })
	if ids = slices.Compact(ids); len(ids) == 0 {
		return nil
	}
	o.o.Log.Info("looking at objects that were hot", "target", o.o.Name, "marked", len(marked), "fresh", len(ids)-len(marked))
	r := &rescan{o: o, e: env.New(), last: last, left: rescanBytes, buf: make([]byte, segmentBytes)}
	for _, id := range ids {
		m, has := marked[id]
		if err := cmp.Or(ctx.Err(), r.object(ctx, suspect{id: id, mark: m, marked: has})); err != nil {
			return fmt.Errorf("object %v: %w", id, err)
		}
	}
	return nil
}

// everyObject appends every object that has a file or a record, and raises each group's last id to the highest of them. An id that was destroyed
// above that is not given again either: the MDT tells which it has used (precreate).
func (o *OST) everyObject(ids []fid.ObjectID) ([]fid.ObjectID, error) {
	from := len(ids)
	err := store.ScanReadable(o.o.Device, env.New(), store.Range{Table: tableObjects}, func(k, _ []byte) bool {
		if id, err := fid.ObjectFromKey(k); err == nil && len(k) == fid.ObjectKeySize {
			ids = append(ids, id)
		}
		return true
	}, func(*store.Damage) bool { return true })
	o.group(0) // That of the only MDT, if no record names it.
	for _, id := range ids[from:] {
		o.group(id.Group)
	}
	for group := range o.groups {
		err = cmp.Or(err, o.o.Device.Objects().Walk(group, func(id fid.ObjectID) bool {
			ids = append(ids, id)
			return true
		}))
	}
	highest := map[uint32]uint64{}
	for _, id := range ids[from:] {
		highest[id.Group] = max(highest[id.Group], id.ID)
	}
	for group, id := range highest {
		if g := o.group(group); err == nil && id > g.last.Load() {
			g.last.Store(id)
			g.fresh.Store(id)
			o.raised = append(o.raised, group)
		}
	}
	return ids, err
}

// saveStart publishes the groups that recover has raised, and the records of the whole.
func (o *OST) saveStart(clean bool) (store.Transno, error) {
	e := env.New()
	tx := o.o.Device.Begin(e)
	for _, id := range o.raised {
		g := o.group(id)
		tx.Put(tableGroups, binary.BigEndian.AppendUint32(nil, id), putGroup(e.Alloc(groupSize), g.last.Load(), g.fresh.Load()))
	}
	putWhole(tx, e, clean, o.committed.Load(), time.Now())
	o.standing.put(tx, 0, 0)
	return target.Publish(o.o.Device, tx)
}

// recountUsage makes the usage table anew from the records that can be read, and returns its rows.
func (o *OST) recountUsage() (map[[5]byte]usage, error) {
	c := &checkRun{sums: map[[5]byte]usage{}}
	e := env.New()
	if err := store.ScanReadable(o.o.Device, e, store.Range{Table: tableObjects}, c.record, func(*store.Damage) bool { return true }); err != nil {
		return nil, err
	}
	tx := o.o.Device.Begin(env.New())
	remove := func(k, _ []byte) bool {
		if len(k) > 0 {
			tx.Delete(tableUsage, slices.Clone(k))
		}
		return true
	}
	if err := store.ScanReadable(o.o.Device, e, store.Range{Table: tableUsage}, remove, func(d *store.Damage) bool { return remove(d.From, nil) }); err != nil {
		return nil, err
	}
	for k, u := range c.sums {
		tx.Put(tableUsage, k[:], u.append(nil))
	}
	if tx.Empty() {
		return nil, nil
	}
	_, err := target.Publish(o.o.Device, tx)
	return c.sums, err
}
