package ofd

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/store"
)

// idleCommits is how many commits without a change remove an object's mark. An object that is written all the time keeps
// its mark, instead of waiting for a new one after each commit.
const idleCommits = 2

// Committer makes changes durable: all of them with a commit, or those of one object with Sync.
type Committer struct {
	target     string
	every      time.Duration
	earlyBytes int64
	history    History
	failed     func()

	tables   *tables
	cache    *Cache
	objects  *Objects
	transnos *Transnos
	active   *activeList
	locks    *rangeLocks
	intents  *intents
	sums     *checksums
	digests  *digests
	metrics  *metrics
	log      *slog.Logger

	written atomic.Int64   // bytes, since the last commit began
	mu      longlock.Mutex // held over one commit
}

// Run commits Options.CommitEvery after the first change, or at once if somebody waits. It returns when the OFD's lifetime
// ends or a commit has failed.
func (c *Committer) Run() {
	t := c.transnos
	timer := time.NewTimer(c.every)
	defer timer.Stop()
	for {
		select {
		case <-t.lifetime.Done():
			return
		case <-t.commitNow:
		case <-t.commitSoon:
			timer.Reset(c.every)
			select {
			case <-timer.C:
			case <-t.commitNow:
			case <-t.lifetime.Done():
				return
			}
		}
		// A commit that has begun is finished: a flush that is given up halfway would count as failed.
		if err := c.commit(context.WithoutCancel(t.lifetime)); err != nil {
			c.fail(err)
			return
		}
	}
}

// noteWritten counts bytes towards an early commit.
func (c *Committer) noteWritten(n int) {
	if c.written.Add(int64(n)) >= c.earlyBytes {
		c.transnos.hastenCommit()
	}
}

// fail stops the OFD for good. A failed flush is never retried, because the host may have dropped the dirty pages.
func (c *Committer) fail(err error) {
	c.failed() // First, so that nothing is served any more when a waiter sees the error.
	c.log.Error("commit failed, the target stops: restart it when the disk works", "err", err)
	c.transnos.fail(err)
}

// flushPoint is what one commit covers.
type flushPoint struct {
	transno   uint64
	baselines Baselines // see History
	began     time.Time
}

// commit makes every transno that was given before the call durable.
func (c *Committer) commit(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written.Store(0)
	covers := flushPoint{began: time.Now()}
	// The baselines are read before the transno, so that the writes which they vouch for are covered.
	covers.baselines = c.history.NextBaselines()
	// The transno is read before the flush. A change gets its transno after it is in the file, so the flush has it.
	covers.transno = c.transnos.Newest()
	c.transnos.flushing.Store(covers.transno)

	if covers.transno > c.transnos.Committed() {
		if err := c.tables.dev.Objects().Flush(ctx); err != nil {
			return fmt.Errorf("ost: %s: flush: %w", c.target, err)
		}
	} else if c.active.isEmpty() {
		return nil
	}
	idle, err := c.storeActive(ctx, covers)
	if err != nil {
		return fmt.Errorf("ost: %s: commit: %w", c.target, err)
	}
	c.transnos.advance(covers.transno)
	c.metrics.commits.Observe(time.Since(covers.began))

	c.digestIdle(idle)
	if !c.active.isEmpty() {
		c.transnos.scheduleCommit() // Only further commits remove the marks.
	}
	return nil
}

// storeActive stores the active objects and the flush point in one transaction, and waits until that is on disk. It
// returns the objects that have left the active list.
func (c *Committer) storeActive(ctx context.Context, covers flushPoint) (idle []fid.ObjectID, err error) {
	active := c.active.take()
	e := env.New()
	for _, ob := range active { // This may open files, so it runs before tables.mu is taken.
		if err := c.measure(e, ob, covers.transno); err != nil {
			return nil, fmt.Errorf("object %v: %w", ob.id, err)
		}
	}
	n, idle, err := c.publishActive(active, covers)
	if err != nil {
		return nil, err
	}
	return idle, c.tables.dev.WaitCommitted(ctx, n)
}

// measure notes the blocks of an object that has changed since its record, as they are after the flush.
func (c *Committer) measure(e *env.Env, ob *Object, covers uint64) error {
	c.cache.ref(ob)
	defer c.cache.put(ob)
	ob.mu.Lock()
	changed := !ob.destroyed && ob.transno > ob.covered
	ob.mu.Unlock()
	if !changed {
		return nil
	}
	if exists, err := c.objects.load(e, ob); !exists {
		return err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.destroyed || ob.file == nil {
		return nil
	}
	ob.measured = covers
	return ob.measureLocked()
}

// publishActive publishes the commit's transaction, and gives the objects that stay active back to the list.
func (c *Committer) publishActive(active []*Object, covers flushPoint) (n store.Transno, idle []fid.ObjectID, err error) {
	c.tables.mu.Lock()
	defer c.tables.mu.Unlock()
	tx, e := c.tables.beginLocked()
	staying := active[:0]
	var leaving []*Object
	for _, ob := range active {
		c.cache.ref(ob)
		exclusive := ob.io.TryLock() // Waiting would deadlock with a writer that needs tables.mu for its mark.
		if leaves := c.putObject(tx, e, ob, exclusive); leaves {
			// ob.io stays locked until the publish, so that no write falls between the mark's removal in memory and in
			// the tables.
			leaving = append(leaving, ob)
			continue
		}
		if exclusive {
			ob.io.Unlock()
		}
		c.cache.put(ob)
		staying = append(staying, ob)
	}
	putMeta(tx, e, false, covers.transno)
	putFlushed(tx, e, covers.began)
	c.history.Put(tx, covers.transno, covers.baselines)
	n, err = c.tables.publish(tx)

	for _, ob := range staying {
		ob.mu.Lock()
		c.sums.dropPublishedLocked(ob) // After the publish: a reader that misses them in memory finds them in the table.
		ob.mu.Unlock()
	}
	for _, ob := range leaving {
		idle = append(idle, ob.id)
		c.cache.setPinned(ob, false) // Before the unlock, after which a writer may pin it again.
		ob.io.Unlock()
		c.cache.put(ob)
	}
	c.active.giveBack(staying)
	return n, idle, err
}

// putObject adds to tx what a commit stores of one active object, and reports whether that leaves the active list. It
// leaves only if exclusive says that the caller holds ob.io so.
func (c *Committer) putObject(tx *store.Tx, e *env.Env, ob *Object, exclusive bool) (leaves bool) {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	switch {
	case ob.destroyed:
		if !exclusive {
			return false
		}
		c.sums.dropPublishedLocked(ob)
	case ob.transno > ob.covered:
		if ob.measured > ob.covered {
			c.sealLocked(tx, e, ob, ob.measured) // A newer change makes another record in the next commit.
		}
		return false
	default:
		ob.idle = min(ob.idle+1, idleCommits)
		if ob.idle < idleCommits || !exclusive {
			return false
		}
		c.intents.removeLocked(tx, e, ob)
	}
	ob.active = false
	c.locks.freePendingLocked(ob)
	return true
}

// sealLocked adds to tx an active object's record, its changed checksums, and a mark over what has changed after transno
// covers, up to which its file is flushed.
// Precondition: tables.mu is held until tx is published and dropPublishedLocked has run.
func (c *Committer) sealLocked(tx *store.Tx, e *env.Env, ob *Object, covers uint64) {
	ob.rec.size = ob.Size()
	c.intents.sealLocked(tx, e, ob, covers)
	c.sums.putDirtyLocked(tx, e, ob)
	// upTo is in the transnos that clients know. While the newest change is a replay, those are of an earlier start, so it
	// moves only once that replay is covered.
	switch {
	case covers >= ob.transno:
		ob.rec.upTo = max(ob.rec.upTo, ob.version)
	case ob.version > c.transnos.start:
		ob.rec.upTo = max(ob.rec.upTo, covers)
	}
	ob.putRecordLocked(tx, e)
	ob.covered = covers
}

// Sync makes one acquired object durable without flushing the others: its file, then its record and checksums.
// last_committed stays.
func (c *Committer) Sync(ctx context.Context, e *env.Env, ob *Object) error {
	ob.mu.Lock()
	covers := ob.transno // Before the flush, as in commit.
	durable := covers <= c.transnos.Committed()
	if ob.pending != nil {
		ob.pending.intent.syncing = covers
	}
	ob.mu.Unlock()
	if durable {
		return nil
	}
	if err := c.syncFile(ob); err != nil {
		return err
	}
	n, err := c.publishOne(e, ob, covers)
	if err == nil {
		err = c.tables.dev.WaitCommitted(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("ost: record of object %v: %w", ob.id, err)
	}
	return nil
}

// syncFile flushes an object's file.
func (c *Committer) syncFile(ob *Object) error {
	if err := c.SyncFile(ob.file); err != nil {
		return fmt.Errorf("object %v: %w", ob.id, err)
	}
	return nil
}

// SyncFile flushes a file of the device. A failure stops the OFD.
func (c *Committer) SyncFile(file store.Object) error {
	err := file.Sync()
	if err == nil {
		return nil
	}
	err = fmt.Errorf("ost: sync: %w", err)
	if c.transnos.started { // An offline repair has nothing to stop.
		c.fail(err)
	}
	return err
}

// publishOne publishes an object whose changes up to transno covers are flushed, and returns the store's transno to wait
// for.
func (c *Committer) publishOne(e *env.Env, ob *Object, covers uint64) (store.Transno, error) {
	c.tables.mu.Lock()
	defer c.tables.mu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.destroyed || ob.covered >= covers {
		return c.tables.dev.Last(), nil // Somebody else has published it, but it may not be on disk yet.
	}
	if err := ob.measureLocked(); err != nil {
		return 0, err
	}
	tx := c.tables.dev.Begin(e)
	c.sealLocked(tx, e, ob, covers)
	n, err := c.tables.publish(tx)
	c.sums.dropPublishedLocked(ob)
	return n, err
}

// digestIdle gives digests to objects whose changes have ended. One that fails is left to the next scrub.
func (c *Committer) digestIdle(ids []fid.ObjectID) {
	e := env.New()
	for _, id := range ids {
		e.Reset()
		ob := c.cache.get(id)
		if ob.io.TryRLock() { // Otherwise the object is being changed again.
			if exists, _ := c.objects.load(e, ob); exists && ob.Size() <= promptDigestBytes {
				c.digests.put(e, ob)
			}
			ob.io.RUnlock()
		}
		c.cache.put(ob)
	}
}

// close makes the last commit, removes the remaining marks, and notes the clean stop.
func (c *Committer) close(ctx context.Context) error {
	if err := c.commit(ctx); err != nil {
		return err
	}
	active := c.active.all()
	ids := make([]fid.ObjectID, len(active))
	for i, ob := range active {
		ids[i] = ob.id
	}
	c.digestIdle(ids)

	c.tables.mu.Lock()
	tx, e := c.tables.beginLocked()
	for _, ob := range active {
		ob.mu.Lock()
		c.intents.removeLocked(tx, e, ob)
		ob.mu.Unlock()
	}
	putMeta(tx, e, true, c.transnos.Committed())
	putFlushed(tx, e, time.Now())
	c.history.Put(tx, 0, c.history.NextBaselines())
	n, err := c.tables.publish(tx)
	c.tables.mu.Unlock()
	if err == nil {
		err = c.tables.dev.WaitCommitted(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("ost: %s: stopping: %w", c.target, err)
	}
	return nil
}

// PublishHistory publishes Options.History between commits, and returns the store's transno to wait for. baselines is as
// for History.Put.
func (c *Committer) PublishHistory(baselines Baselines) (store.Transno, error) {
	c.tables.mu.Lock()
	defer c.tables.mu.Unlock()
	tx, _ := c.tables.beginLocked()
	c.history.Put(tx, 0, baselines)
	return c.tables.publish(tx)
}
