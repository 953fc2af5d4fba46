package ofd

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// Offline edits the tables and files of a stopped OST. It keeps nothing in memory, and waits for no commit.
type Offline struct {
	tables *tables
	e      *env.Env
}

// NewOffline makes one for a device that has the tables of Specs.
func NewOffline(dev store.Device, publish PublishFunc) *Offline {
	return &Offline{tables: newTables(dev, publish), e: env.New()}
}

// edit publishes the transaction that build makes.
func (o *Offline) edit(ctx context.Context, build func(tx *store.Tx) error) error {
	o.e.Reset()
	if err := o.tables.dev.Throttle(ctx, true); err != nil {
		return fmt.Errorf("ost: repair: %w", err)
	}
	tx := o.tables.dev.Begin(o.e)
	if err := build(tx); err != nil || tx.Empty() {
		return err
	}
	if _, err := o.tables.publish(tx); err != nil {
		return fmt.Errorf("ost: repair: %w", err)
	}
	return nil
}

// RemoveKey removes a record of any table.
func (o *Offline) RemoveKey(ctx context.Context, table store.Table, key []byte) error {
	return o.edit(ctx, func(tx *store.Tx) error {
		tx.Delete(table, key)
		return nil
	})
}

// SetUsage sets one counter.
func (o *Offline) SetUsage(ctx context.Context, key UsageKey, usage Usage) error {
	return o.edit(ctx, func(tx *store.Tx) error {
		tx.Put(TableUsage, key[:], usage.append(nil))
		return nil
	})
}

// ResetMeta makes the record of MetaKey anew, as after a crash.
func (o *Offline) ResetMeta(ctx context.Context) error {
	return o.edit(ctx, func(tx *store.Tx) error {
		putMeta(tx, o.e, false, 0)
		return nil
	})
}

// ResetGroup makes a group's record anew from its files, and returns the last id. All of its objects are fresh, so that
// the next start after a crash looks at each.
func (o *Offline) ResetGroup(ctx context.Context, group uint32) (last uint64, err error) {
	err = o.edit(ctx, func(tx *store.Tx) error {
		err := o.tables.dev.Objects().Walk(group, func(id fid.ObjectID) bool {
			last = max(last, id.ID)
			return true
		})
		if err != nil {
			return err
		}
		putGroup(tx, group, GroupRecord{Last: last})
		return nil
	})
	return last, err
}

// RaiseLast raises the last id of a group to last.
func (o *Offline) RaiseLast(ctx context.Context, group uint32, last uint64) error {
	return o.edit(ctx, func(tx *store.Tx) error {
		v, err := o.tables.dev.Get(o.e, TableGroups, groupKey(group))
		if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrDamaged) {
			return err
		}
		r := GroupRecord{Last: last}
		if err == nil && len(v) == groupSize {
			r.Last = max(last, uint64At(v, 1))
			r.Fresh = uint64At(v, 9)
		}
		putGroup(tx, group, r)
		return nil
	})
}

// SetObject makes an object's record say what s says, and moves its charge. Size and blocks, those of its file, count only
// for an object without a record: a file that differs from its record is damaged.
func (o *Offline) SetObject(ctx context.Context, s Summary) error {
	return o.edit(ctx, func(tx *store.Tx) error {
		ob := &Object{id: s.ID}
		if err := ob.readRecordLocked(o.tables.dev, o.e); err != nil {
			return err
		}
		r := &ob.rec
		r.owner = s.Owner
		r.stripe = s.Stripe
		r.owned = s.Owned
		r.setIDs(quota.Owner{UID: s.UID, GID: s.GID, Project: s.Project})
		if !ob.recorded {
			r.size = s.Size
			r.host = s.Blocks
			r.blocks = blocksOf(int64(s.Blocks), int64(s.Size), false)
			r.checksummed = s.Size == 0
		}
		ob.putRecordLocked(tx, o.e)
		return nil
	})
}

// Destroy removes an object: its file, record, mark, checksums and charge.
func (o *Offline) Destroy(ctx context.Context, id fid.ObjectID) error {
	if err := o.tables.dev.Objects().Remove(id); err != nil && !errors.Is(err, store.ErrNotFound) {
		return fmt.Errorf("ost: repair: object %v: %w", id, err)
	}
	return o.edit(ctx, func(tx *store.Tx) error {
		if err := o.tables.deleteChecksums(tx, o.e, id); err != nil {
			return err
		}
		ob := &Object{id: id}
		if err := ob.readRecordLocked(o.tables.dev, o.e); err != nil {
			return err
		}
		if ob.recorded {
			addUsage(tx, o.e, &ob.saved, -int64(ob.saved.blocks), -1)
		}
		tx.Delete(TableObjects, objectKey(o.e, id))
		tx.Delete(TableMarks, objectKey(o.e, id))
		return nil
	})
}

// Cut truncates an object's file to the size in its record, and returns the size. If the object has no checksums yet, its
// record takes the size of the file instead, and grown is set.
// Precondition: the last stop was clean.
func (o *Offline) Cut(id fid.ObjectID) (size uint64, grown bool, err error) {
	ob := &Object{id: id}
	if err := ob.readRecordLocked(o.tables.dev, o.e); err != nil {
		return 0, false, err
	}
	if !ob.recorded {
		return 0, false, store.ErrNotFound
	}
	file, err := o.tables.dev.Objects().Open(id)
	if err != nil {
		return 0, false, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	r := &ob.rec
	fileSize, hostBlocks, err := file.Stat()
	if err != nil || uint64(fileSize) <= r.size {
		return r.size, false, err
	}
	if r.checksummed || (r.size > 0 && storedDigest(file).size == r.size) {
		return r.size, false, file.Truncate(int64(r.size))
	}
	r.size = uint64(fileSize)
	r.host = uint64(hostBlocks)
	r.blocks = blocksOf(hostBlocks, fileSize, r.ahead)
	_, err = o.tables.saveLocked(o.e, ob)
	return r.size, true, err
}
