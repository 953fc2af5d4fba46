package ofd

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

const (
	// PrecreateMax is the largest batch of objects that one Precreate makes.
	PrecreateMax = 65536
	// jumpMax bounds how many ids one call can use up. An OST that was restored from an old copy skips those that its MDT
	// has used since, but a wrong request cannot use up all ids.
	jumpMax = 1 << 40
)

// Allocator creates objects ahead of their use.
type Allocator struct {
	target   string
	freshMax uint64

	tables  *tables
	groups  *Groups
	intents *intents
	metrics *metrics
	log     *slog.Logger
}

// Precreate creates the objects of a group up to id upTo. It returns the group's last id when the files, their directory
// entries and that id are on disk.
//
// Ids that are skipped because more than PrecreateMax are missing are never used. Those up to used are skipped too: files
// may list them, and only an OST that was rolled back from an older copy lacks them.
func (a *Allocator) Precreate(ctx context.Context, group uint32, used, upTo uint64) (last uint64, err error) {
	g := a.groups.get(group)
	g.mu.Lock()
	defer g.mu.Unlock()
	last = g.last.Load()
	if upTo <= last {
		return last, nil
	}
	if upTo-last > jumpMax {
		return 0, status.Errorf(status.Invalid, "%s: objects up to %d asked for, the last one is %d", a.target, upTo, last)
	}
	free, err := a.tables.dev.Statfs()
	if err != nil {
		return 0, err
	}
	if free.Avail == 0 || free.FreeInodes == 0 {
		return 0, status.Errorf(status.NoSpace, "%s is full: %d bytes and %d inodes free",
			a.target, free.Avail, free.FreeInodes)
	}
	used = min(used, upTo)
	if used > last {
		a.log.Warn("this OST is older than its MDT and has lost objects: strake check names their files",
			"first", last+1, "last", used)
		last = used
	}
	first := last + 1
	if upTo-last > PrecreateMax {
		first = upTo - PrecreateMax + 1
	}
	ids := make([]fid.ObjectID, 0, upTo-first+1)
	for id := first; id <= upTo; id++ {
		ids = append(ids, fid.ObjectID{Group: group, ID: id})
	}
	files := a.tables.dev.Objects()
	if err := files.Create(ids); err != nil {
		return 0, fmt.Errorf("ost: making objects %d to %d: %w", first, upTo, err)
	}
	// The files are on disk before the last id. Otherwise a crash would make them look destroyed.
	if err := files.Flush(ctx); err != nil {
		return 0, fmt.Errorf("ost: flush of new objects: %w", err)
	}
	if err := a.storeLast(ctx, g, first, upTo); err != nil {
		return 0, fmt.Errorf("ost: last object id: %w", err)
	}
	a.metrics.created.Add(int64(len(ids)))
	return upTo, nil
}

// RaiseLast raises a group's last id to that of an object which exists. It returns ErrNothingToRepair if that is not
// needed.
func (a *Allocator) RaiseLast(ctx context.Context, id fid.ObjectID) error {
	g := a.groups.get(id.Group)
	g.mu.Lock()
	defer g.mu.Unlock()
	last := g.last.Load()
	if id.ID <= last {
		return ErrNothingToRepair
	}
	if id.ID-last > jumpMax {
		return status.Errorf(status.Invalid, "%s: object %v, and the last one is %d", a.target, id, last)
	}
	return a.storeLast(ctx, g, last+1, id.ID)
}

// storeLast adds the ids from first to last to a group, and waits for the disk.
// Precondition: g.mu is held.
func (a *Allocator) storeLast(ctx context.Context, g *group, first, last uint64) error {
	n, err := a.publishLast(g, first, last)
	if err != nil {
		return err
	}
	if err := a.tables.dev.WaitCommitted(ctx, n); err != nil {
		return err
	}
	g.last.Store(last)
	return nil
}

// publishLast publishes a group's record with a new last id, and keeps its fresh range within freshMax.
func (a *Allocator) publishLast(g *group, first, last uint64) (store.Transno, error) {
	a.tables.mu.Lock()
	defer a.tables.mu.Unlock()
	tx, e := a.tables.beginLocked()
	fresh := g.fresh.Load()
	switch {
	case fresh == g.last.Load(): // The range is empty.
		fresh = first - 1
	case last-fresh > a.freshMax: // By half, so that the walk over the cache comes seldom.
		fresh = max(fresh, last-a.freshMax/2)
	}
	fresh = min(fresh, first-1) // The new objects are always fresh.
	if fresh != g.fresh.Load() {
		a.intents.raiseFresh(tx, e, g, fresh)
	}
	putGroup(tx, g.id, GroupRecord{Last: last, Fresh: fresh})
	return a.tables.publish(tx)
}

// RewriteGroup publishes a group's record from memory, in the place of a damaged one.
func (a *Allocator) RewriteGroup(group uint32) error {
	g := a.groups.get(group)
	g.mu.Lock()
	defer g.mu.Unlock()
	a.tables.mu.Lock()
	defer a.tables.mu.Unlock()
	tx, _ := a.tables.beginLocked()
	putGroup(tx, group, g.record())
	_, err := a.tables.publish(tx)
	return err
}
