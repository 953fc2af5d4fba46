package boltdev

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
)

// Bounds of a compaction.
const (
	// compactSlice is what is copied from one state, and what is written between two flushes.
	compactSlice = 2 << 20
	// Commits are held up for the last of the tail: when a round has found less than compactRest, or after compactRounds.
	compactRest   = 256 << 10
	compactRounds = 8
)

// Compacted tells of a compaction.
type Compacted struct {
	// BeforeBytes and AfterBytes are the pages of the old and of the new database.
	BeforeBytes, AfterBytes int64
	// Pause is how long commits had to wait.
	Pause time.Duration
}

// Compact gives the database's free pages back to the disk while operations go on: it copies the tables slice by slice into a new
// file, repeats there what commits have written meanwhile, and gives it the old one's name. Commits wait for the last step alone;
// readers never do. progress, which may be nil, is told the size of the copy.
//
// Errors: ErrBackupRuns; store.ErrNoSpace without room for the copy; store.ErrDamaged at damage in the file; ctx's; the disk's. All leave
// the device working on the old file, but for a failure to bring the new name to the disk, which stops it.
func (d *Device) Compact(ctx context.Context, progress func(copiedBytes int64)) (Compacted, error) {
	if d.o.ReadOnly {
		return Compacted{}, ErrReadOnly
	}
	t := &tail{}
	if err := d.startTail(ctx, t); err != nil {
		return Compacted{}, err
	}
	return d.compact(ctx, t, progress)
}

// startTail gives the device a tail, which the caller takes away again. It first waits for a compaction that the device has begun by itself.
func (d *Device) startTail(ctx context.Context, t *tail) error {
	select {
	case d.converting <- struct{}{}:
		defer func() { <-d.converting }()
		return d.claimTail(ctx, t)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *Device) claimTail(ctx context.Context, t *tail) error {
	if !d.tail.CompareAndSwap(nil, t) {
		return ErrBackupRuns
	}
	// A commit that has begun without the tail is on disk, and seen by the first slice, after this.
	err := d.WaitStored(ctx, d.Last())
	if err != nil {
		d.tail.Store(nil)
	}
	return err
}

// compact is Compact once the device has the tail.
func (d *Device) compact(ctx context.Context, t *tail, progress func(int64)) (Compacted, error) {
	defer d.tail.Store(nil)
	d.compactMu.Lock()
	defer d.compactMu.Unlock()
	if err := d.Err(); err != nil { // The folder may be another process's by now.
		return Compacted{}, err
	}
	c := compaction{d: d, tail: t, progress: progress}
	err := c.run(ctx)
	if c.copy != nil {
		err = errors.Join(err, c.copy.discard())
	}
	if err != nil {
		return Compacted{}, fmt.Errorf("compaction of %s: %w", d.o.Dir, err)
	}
	<-c.oldClosed
	return c.result, nil
}

// compaction is one run of Compact.
//
// Invariant: a slice is not older than any record of the tail that was applied before it. So a key has its newest value once the
// whole tail is applied.
type compaction struct {
	d        *Device
	tail     *tail
	progress func(int64)
	copy     *builder // nil before it is made, and once it is installed
	// oldClosed is closed when the old database has been.
	oldClosed <-chan struct{}
	result    Compacted
}

func (c *compaction) run(ctx context.Context) (err error) {
	d := c.d
	if err := c.room(d.dbBytes.Load() - d.freeBytes.Load()); err != nil {
		return err
	}
	if c.copy, err = newBuilder(d.o.dir, newName, int(d.mapping.bytes.Load()), true); err != nil {
		return err
	}
	for t := range d.readers.current.Load().tables { // whether this program knows them or not
		for next := []byte{}; next != nil; {
			if next, err = c.slice(store.Table(t), next); err != nil {
				return err
			}
			if _, err := c.step(ctx); err != nil {
				return err
			}
		}
	}
	for range compactRounds {
		n, err := c.step(ctx)
		if err != nil {
			return err
		}
		if n < compactRest {
			break
		}
	}
	return c.replace()
}

// room refuses to take n more bytes that the device's own work may need.
func (c *compaction) room(n int64) error {
	if _, err := c.d.space.refresh(); err != nil {
		return err
	}
	if left := c.d.space.left(n + c.d.pendingCost()); left < 0 {
		return fmt.Errorf("%w: the copy needs %d bytes more than are free beside the reserve: make room on that disk", store.ErrNoSpace, -left)
	}
	return nil
}

// slice copies keys of a table from first on, and returns where to go on; nil at its end.
func (c *compaction) slice(t store.Table, first []byte) (next []byte, err error) {
	r, err := c.d.readers.take()
	if err != nil {
		return nil, err
	}
	defer c.d.readers.give(r)
	table := &r.tables[t]
	c.copy.fill = fillAscending
	if _, err := c.copy.bucket(table.Name); err != nil {
		return nil, err
	}
	var s stored
	size := 0
	for err = s.start(c.d, r, t, span{from: first}); err == nil && s.key != nil && size < compactSlice; err = s.step() {
		if err := c.copy.set(table.Name, s.key, s.value, table.lost); err != nil {
			return nil, err
		}
		size += len(s.key) + len(s.value)
	}
	if s.met != nil {
		return nil, s.met
	}
	return bytes.Clone(s.key), errors.Join(err, c.copy.commit())
}

// step brings the copy up to date and to the disk, unless there is a reason to end. It returns the bytes of tail that it found.
func (c *compaction) step(ctx context.Context) (int, error) {
	if err := errors.Join(c.d.fault("compact"), ctx.Err(), c.d.Err(), c.room(2*compactSlice)); err != nil {
		return 0, err
	}
	n, err := c.follow()
	if err == nil {
		err = c.copy.db.Sync()
	}
	if c.progress != nil {
		c.progress(c.copy.sizeBytes)
	}
	return n, err
}

// follow repeats in the copy what commits have written, and returns the size of that.
func (c *compaction) follow() (int, error) {
	records, err := c.tail.drain()
	if err != nil {
		return 0, err
	}
	in := recordReader{in: bufio.NewReader(bytes.NewReader(records))}
	tables := c.d.readers.current.Load().tables
	c.copy.fill = bolt.DefaultFillPercent
	for _, end := in.in.Peek(1); end == nil; _, end = in.in.Peek(1) {
		r, err := in.next()
		if err == nil {
			err = c.copy.set(tables[r.table].Name, r.key, r.putValue(), tables[r.table].lost)
		}
		if err != nil {
			return 0, err
		}
	}
	return len(records), c.copy.commit()
}

// replace completes the copy while nobody writes, and makes it the device's database.
func (c *compaction) replace() error {
	d := c.d
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	began := time.Now()
	if d.writeFailed {
		return d.stoppedErr()
	}
	if _, err := c.follow(); err != nil {
		return err
	}
	s, b := d.readers.current.Load(), c.copy
	err := b.finish(&s.records, s.meta.TxID)
	if err != nil {
		return err
	}
	c.copy, c.result.BeforeBytes = nil, d.dbBytes.Load()
	if c.oldClosed, err = d.installLocked(b, s.records); err != nil {
		return err
	}
	d.removed(nil, true)
	d.measure()
	c.result.AfterBytes, c.result.Pause = d.dbBytes.Load(), time.Since(began)
	return nil
}

// settleCompaction clears up after a process that ended in a compaction or a rebuild: a copy without the name goes, and one that has it
// keeps it through a loss of power, before anything is committed to it.
func settleCompaction(dir *dataDir) error {
	return errors.Join(dir.removeFile(newName), dir.removeFile(rebuiltName), dir.removeFile(receivedName),
		dir.sync())
}
