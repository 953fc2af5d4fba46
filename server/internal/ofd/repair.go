package ofd

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

// ErrNothingToRepair says that the problem was a passing state, or that somebody has repaired it.
const ErrNothingToRepair = status.NotExist

// Repairer repairs single objects. The OST may be serving meanwhile.
type Repairer struct {
	tables  *tables
	objects *Objects
	writer  *Writer
	damage  *reporter
}

// RemoveKey publishes the removal of a record that cannot be read.
func (r *Repairer) RemoveKey(e *env.Env, table store.Table, key []byte) error {
	return r.tables.remove(e, table, key)
}

// RewriteRecord publishes an object's record from memory, or else from its file, in the place of a damaged one. The record
// of an object without bytes is removed.
func (r *Repairer) RewriteRecord(e *env.Env, id fid.ObjectID) (removed bool, err error) {
	ob := r.objects.lock(id, ioExclusive)
	defer r.objects.release(ob, ioExclusive)
	if _, err := r.objects.load(e, ob); err != nil {
		return false, err
	}
	r.tables.mu.Lock()
	defer r.tables.mu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !ob.known || ob.destroyed || (!ob.recorded && ob.Size() == 0) {
		ob.unreadable = false
		return true, r.tables.remove(e, TableObjects, objectKey(e, id))
	}
	_, err = r.tables.saveLocked(e, ob)
	return false, err
}

// RemakeFile gives an object that has lost its file a new one, and returns its size. All of its bytes are lost. missing
// gives size, file and stripe if the object has no record either.
func (r *Repairer) RemakeFile(ctx context.Context, e *env.Env, missing Summary) (size uint64, err error) {
	ob := r.objects.lock(missing.ID, ioExclusive)
	defer r.objects.release(ob, ioExclusive)
	exists, err := r.objects.load(e, ob)
	if err != nil {
		return 0, err
	}
	if ob.destroyed || (exists && ob.hasFile()) {
		return 0, ErrNothingToRepair
	}
	if !exists && missing.Size > 0 {
		exists, err = r.recordMissing(e, ob, missing)
	}
	if err == nil {
		err = r.createFile(ctx, e, ob, exists)
	}
	if err != nil {
		return 0, fmt.Errorf("ost: repair: object %v: %w", missing.ID, err)
	}
	return ob.Size(), nil
}

// createFile creates and flushes the file of an object. It is empty unless the object has a record.
func (r *Repairer) createFile(ctx context.Context, e *env.Env, ob *Object, recorded bool) (err error) {
	files := r.tables.dev.Objects()
	if recorded {
		err = r.writer.restoreLength(ctx, e, ob)
	} else {
		err = files.Create([]fid.ObjectID{ob.id})
	}
	if err != nil {
		return err
	}
	return files.Flush(ctx)
}

// recordMissing publishes a record for an object that has neither record nor file, and loads it, which reports it as
// missing.
// Precondition: ob.io is held exclusively.
func (r *Repairer) recordMissing(e *env.Env, ob *Object, missing Summary) (exists bool, err error) {
	_, err = r.tables.editRecord(e, ob, func(rec *record) {
		*rec = record{owner: missing.Owner, stripe: missing.Stripe, checksummed: true, adopted: true}
		rec.size = min(missing.Size, MaxObjectBytes)
		rec.blocks = denseBlocks(rec.size)
	})
	if err != nil {
		return false, err
	}
	return r.objects.load(e, ob)
}
