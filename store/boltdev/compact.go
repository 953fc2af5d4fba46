package boltdev

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
)

// Bounds of a compaction.
const (
	// compactSlice is what one read transaction copies, and what is written between two flushes.
	compactSlice = 2 << 20
	// compactBatch is how many records of the tail go into one transaction: bbolt splits pages only at its end, and inserts into
	// a page in linear time.
	compactBatch = 10_000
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
// Errors: ErrBackupRuns; store.ErrNoSpace without room for the copy; ctx's; the disk's. All leave the device working on the old
// file, but for a failure to bring the new name to the disk, which stops it.
func (d *Device) Compact(ctx context.Context, progress func(copiedBytes int64)) (Compacted, error) {
	if d.o.ReadOnly {
		return Compacted{}, ErrReadOnly
	}
	c := compaction{d: d, tail: &tail{}, progress: progress}
	if !d.tail.CompareAndSwap(nil, c.tail) {
		return Compacted{}, ErrBackupRuns
	}
	defer d.tail.Store(nil)
	// A commit that has begun without the tail is on disk, and seen by the first slice, after this.
	if err := d.WaitCommitted(ctx, d.Last()); err != nil {
		return Compacted{}, err
	}
	d.compactMu.Lock()
	defer d.compactMu.Unlock()
	if err := d.Err(); err != nil { // The folder may be another process's by now.
		return Compacted{}, err
	}
	if err := d.settle(ctx); err != nil {
		return Compacted{}, err
	}
	err := c.run(ctx)
	if c.spare != nil {
		d.readers.outlive()
		err = errors.Join(err, c.spare.Close())
	}
	if err != nil {
		return Compacted{}, fmt.Errorf("compaction of %s: %w", d.o.Dir, errors.Join(err, removeCopy(d.o.Dir)))
	}
	d.space.stale.Store(true)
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
	spare    *bolt.DB // the database that the device does not use: the copy, and at the end the old one
	file     *os.File // of the copy
	result   Compacted
}

func (c *compaction) run(ctx context.Context) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", ErrCorrupt, r)
		}
	}()
	if err := c.create(); err != nil {
		return err
	}
	names, err := c.tables()
	if err != nil {
		return err
	}
	for _, name := range names {
		for next := []byte{}; next != nil; {
			if next, err = c.slice(name, next); err != nil {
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

// create makes the empty copy.
func (c *compaction) create() (err error) {
	d := c.d
	if err := errors.Join(removeCopy(d.o.Dir), c.room(d.dbBytes.Load()-d.freeBytes.Load())); err != nil {
		return err
	}
	o := boltOptions()
	o.InitialMmapSize, o.MaxSize, o.NoSync = int(d.maxBytes), int(d.maxBytes), true
	o.OpenFile = func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		c.file, err = os.OpenFile(name, flag|os.O_EXCL, mode)
		return c.file, err
	}
	if c.spare, err = bolt.Open(filepath.Join(d.o.Dir, newName), 0o600, o); err == nil {
		c.spare.AllocSize = compactSlice
	}
	return err
}

// copying runs fn with the newest state of the database and a write transaction of the copy.
func (c *compaction) copying(fn func(from, to *bolt.Tx) error) error {
	return c.d.db.Load().View(func(from *bolt.Tx) error {
		return c.spare.Update(func(to *bolt.Tx) error {
			c.result.BeforeBytes, c.result.AfterBytes = from.Size(), to.Size()
			return fn(from, to)
		})
	})
}

// tables makes every bucket in the copy, and names those of tables, whether this program knows them or not.
func (c *compaction) tables() (names [][]byte, err error) {
	err = c.copying(func(from, to *bolt.Tx) error {
		return from.ForEach(func(name []byte, _ *bolt.Bucket) error {
			if !bytes.Equal(name, bucketDevice) && !bytes.Equal(name, bucketLabel) {
				names = append(names, bytes.Clone(name))
			}
			_, err := to.CreateBucket(name)
			return err
		})
	})
	return names, err
}

// slice copies keys of a bucket from first on, and returns where to go on; nil at its end.
func (c *compaction) slice(name, first []byte) (next []byte, err error) {
	err = c.copying(func(from, to *bolt.Tx) error {
		b, cursor := to.Bucket(name), from.Bucket(name).Cursor()
		b.FillPercent = fillAscending
		k, v := cursor.Seek(first)
		for size := 0; k != nil && size < compactSlice; k, v = cursor.Next() {
			checkSizes(k, v)
			if err := b.Put(k, v); err != nil {
				return err
			}
			size += len(k) + len(v)
		}
		next = bytes.Clone(k)
		return nil
	})
	return next, err
}

// step brings the copy up to date and to the disk, unless there is a reason to end. It returns the bytes of tail that it found.
func (c *compaction) step(ctx context.Context) (int, error) {
	if err := errors.Join(c.d.fault("compact"), ctx.Err(), c.d.Err(), c.room(2*compactSlice)); err != nil {
		return 0, err
	}
	n, err := c.follow()
	if err == nil {
		err = c.spare.Sync()
	}
	if c.progress != nil {
		c.progress(c.result.AfterBytes)
	}
	return n, err
}

// follow repeats in the copy what commits have written, and returns the size of that.
func (c *compaction) follow() (int, error) {
	records, ok := c.tail.drain()
	if !ok {
		return 0, errors.New("the database changes faster than it is copied: try again at a quieter time")
	}
	in := recordReader{in: bufio.NewReader(bytes.NewReader(records))}
	more := func() bool {
		_, err := in.in.Peek(1)
		return err == nil
	}
	batch := func(tx *bolt.Tx) error {
		for n := 0; n < compactBatch && more(); n++ {
			r, err := in.next()
			if err != nil {
				return err
			}
			if b := tx.Bucket(bucketOf(c.d.o.Specs[r.table].Name)); r.kind == recPut {
				err = b.Put(r.key, bytes.Clone(r.value)) // bbolt keeps the value until the transaction ends.
			} else {
				err = b.Delete(r.key)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	for more() {
		if err := c.spare.Update(batch); err != nil {
			return 0, err
		}
	}
	return len(records), nil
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
	c.spare.NoSync = false
	err := c.copying(func(from, to *bolt.Tx) error {
		return errors.Join(from.Bucket(bucketDevice).ForEach(to.Bucket(bucketDevice).Put), from.Bucket(bucketLabel).ForEach(to.Bucket(bucketLabel).Put))
	})
	if err := errors.Join(err, c.file.Sync(), d.Err(), d.fault("compact-rename")); err != nil {
		return err
	}
	c.spare.AllocSize = growBytes
	err = os.Rename(filepath.Join(d.o.Dir, newName), filepath.Join(d.o.Dir, dbName))
	if err == nil {
		err = errors.Join(d.fault("compact-renamed"), d.lock.Sync())
	}
	if err != nil {
		// Nobody knows which file a crash would leave under the name. They hold the same as long as neither is written.
		d.writeFailed = true
		d.stop(fmt.Errorf("naming the compacted database: %w", err))
		return err
	}
	c.spare, d.file = d.db.Swap(c.spare), c.file
	d.readers.renew()
	d.freeBytes.Store(0)
	d.measure()
	c.result.AfterBytes, c.result.Pause = d.dbBytes.Load(), time.Since(began)
	return nil
}

func removeCopy(dir string) error {
	if err := os.Remove(filepath.Join(dir, newName)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// settleCompaction clears up after a process that ended in a compaction: a copy without the name goes, and one that has it keeps
// it through a loss of power, before anything is committed to it.
func settleCompaction(dir string) error { return errors.Join(removeCopy(dir), syncPath(dir)) }
