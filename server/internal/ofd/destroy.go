package ofd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

const (
	// destroyBatch bounds the objects whose records go in one transaction.
	destroyBatch = 256
	// probeMax is the longest range of ids whose files are looked up one by one. A walk takes time for every object of
	// the OST, while creates wait.
	probeMax = 4096
)

// Destroyer removes objects.
type Destroyer struct {
	lifetime   context.Context
	tables     *tables
	cache      *Cache
	groups     *Groups
	accounting *Accounting
	destroyed  func(*env.Env, fid.ObjectID)
	metrics    *metrics
	log        *slog.Logger

	removedAt store.Transno // of the last removal of records; guarded by tables.mu
}

// Destroy removes objects of a group: their records, marks, usage, checksums and files. It waits for the disk, and resets e.
func (d *Destroyer) Destroy(e *env.Env, group uint32, ids []uint64) error {
	for batch := range slices.Chunk(ids, destroyBatch) {
		if err := d.destroyBatch(e, group, batch); err != nil {
			return fmt.Errorf("ost: destroy: %w", err)
		}
		for _, id := range batch {
			d.destroyed(e, fid.ObjectID{Group: group, ID: id})
		}
		d.metrics.destroyed.Add(int64(len(batch)))
		e.Reset()
	}
	return nil
}

func (d *Destroyer) destroyBatch(e *env.Env, group uint32, ids []uint64) error {
	// The references are kept until the files are gone. Otherwise a late request would load an object anew.
	objects := make([]*Object, 0, len(ids))
	defer func() {
		for _, ob := range objects {
			d.cache.put(ob)
		}
	}()
	for _, id := range ids {
		ob := d.cache.get(fid.ObjectID{Group: group, ID: id})
		objects = append(objects, ob)
		if err := d.retire(e, ob); err != nil {
			return err
		}
	}
	removedAt, err := d.removeRecords(e, objects)
	if err != nil {
		return err
	}
	if err := d.removeChecksums(e, objects); err != nil {
		return err
	}
	// The records are gone from the disk before the files, so that a record without a file always means a loss.
	dev := d.tables.dev
	if removedAt > dev.Committed() {
		e.WillWait()
		if err := dev.WaitCommitted(d.lifetime, removedAt); err != nil {
			return err
		}
	}
	for _, ob := range objects {
		if err := dev.Objects().Remove(ob.id); err != nil && !errors.Is(err, store.ErrNotFound) {
			return fmt.Errorf("object %v: %w", ob.id, err)
		}
	}
	return nil
}

// retire ends the use of an object. What runs on it ends first, and what comes later finds it destroyed.
func (d *Destroyer) retire(e *env.Env, ob *Object) error {
	ob.io.Lock()
	defer ob.io.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.destroyed {
		return nil
	}
	if !ob.known {
		if err := ob.readRecordLocked(d.tables.dev, e); err != nil {
			return fmt.Errorf("object %v: %w", ob.id, err)
		}
	}
	d.accounting.refundLocked(ob)
	ob.destroyed = true
	ob.loaded.Store(false)
	if ob.file != nil {
		ob.file.Close() //nolint:errcheck // The file is about to go.
		ob.file = nil
	}
	return nil
}

// removeRecords publishes the removal of the records and marks of retired objects. It returns the store's transno after
// whose commit they are gone.
func (d *Destroyer) removeRecords(e *env.Env, objects []*Object) (store.Transno, error) {
	d.tables.mu.Lock()
	defer d.tables.mu.Unlock()
	tx := d.tables.dev.Begin(e)
	for _, ob := range objects {
		ob.mu.Lock()
		if ob.recorded {
			addUsage(tx, e, &ob.saved, -int64(ob.saved.blocks), -1)
		}
		if ob.recorded || ob.unreadable {
			tx.Delete(TableObjects, objectKey(e, ob.id))
			ob.recorded = false
			ob.unreadable = false
		}
		if ob.marked {
			tx.Delete(TableMarks, objectKey(e, ob.id))
			ob.marked = false
		}
		ob.mu.Unlock()
	}
	if tx.Empty() {
		return d.removedAt, nil // Another call may have removed them a moment ago.
	}
	n, err := d.tables.publish(tx)
	d.removedAt = n
	return n, err
}

func (d *Destroyer) removeChecksums(e *env.Env, objects []*Object) error {
	tx := d.tables.dev.Begin(e)
	for _, ob := range objects {
		if err := d.tables.deleteChecksums(tx, e, ob.id); err != nil {
			return err
		}
	}
	if tx.Empty() {
		return nil
	}
	_, err := d.tables.publish(tx)
	return err
}

// Orphans are objects that were precreated and that no file has got.
type Orphans struct {
	Group uint32
	// The ids are those in (Used, UpTo], or all above Used if UpTo is 0.
	Used, UpTo uint64
	// Spared are ids that stay, in ascending order.
	Spared []uint64
}

// DestroyOrphans destroys orphans, and returns the last id of their group.
func (d *Destroyer) DestroyOrphans(ctx context.Context, e *env.Env, o Orphans) (last uint64, err error) {
	g := d.groups.get(o.Group)
	g.mu.Lock()
	defer g.mu.Unlock()
	last = g.last.Load()
	upTo := min(last, cmp.Or(o.UpTo, last))
	if o.Used >= upTo {
		return last, nil
	}
	ids, err := d.existing(ctx, e, o.Group, o.Used, upTo)
	if err != nil {
		return 0, fmt.Errorf("ost: looking for orphans: %w", err)
	}
	ids = slices.DeleteFunc(ids, func(id uint64) bool {
		_, spared := slices.BinarySearch(o.Spared, id)
		return spared
	})
	if len(ids) > 0 {
		d.log.Info("destroying orphans", "group", o.Group, "above", o.Used, "count", len(ids))
	}
	for batch := range slices.Chunk(ids, destroyBatch) {
		if ctx.Err() != nil { // The MDT's successor waits for the batch that has begun.
			break
		}
		if err := d.Destroy(e, o.Group, batch); err != nil {
			return 0, err
		}
	}
	return last, ctx.Err()
}

// existing returns, in order, the ids in (after, upTo] of a group that have a file or a record.
func (d *Destroyer) existing(ctx context.Context, e *env.Env, group uint32, after, upTo uint64) ([]uint64, error) {
	ids, err := filesIn(ctx, d.tables.dev.Objects(), group, after, upTo)
	if err != nil {
		return nil, err
	}
	records := store.Range{
		Table: TableObjects,
		From:  fid.ObjectID{Group: group, ID: after + 1}.AppendKey(nil),
		To:    fid.ObjectID{Group: group, ID: upTo + 1}.AppendKey(nil),
	}
	err = store.ScanReadable(d.tables.dev, e, records, func(k, _ []byte) bool {
		if id, err := fid.ObjectFromKey(k); err == nil {
			ids = append(ids, id.ID)
		}
		return true
	}, skipDamage)
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// filesIn returns the ids in (after, upTo] of a group that have a file.
func filesIn(ctx context.Context, files store.Objects, group uint32, after, upTo uint64) (ids []uint64, err error) {
	if upTo-after > probeMax {
		err = files.Walk(group, func(id fid.ObjectID) bool {
			if id.ID > after && id.ID <= upTo {
				ids = append(ids, id.ID)
			}
			return ctx.Err() == nil
		})
		return ids, err
	}
	for id := after + 1; id <= upTo; id++ {
		file, err := files.Open(fid.ObjectID{Group: group, ID: id})
		if err == nil {
			_ = file.Close() // Nothing was written.
		}
		if !errors.Is(err, store.ErrNotFound) { // A file that does not open can still be removed.
			ids = append(ids, id)
		}
	}
	return ids, nil
}
