package boltdev

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
)

// Device implements store.Device and store.Labeled on a folder of a local file system.
type Device struct {
	o       Options
	db      atomic.Pointer[bolt.DB] // a compaction or a rebuild replaces it, under writeMu
	file    *os.File                // of db; guarded by writeMu
	format  uint64                  // of the folder when it was opened
	broken  bool                    // bbolt has panicked in a write: it may hold its locks for ever; guarded by writeMu
	seed    maphash.Seed
	objects objects
	space   space
	readers readers
	found   findings
	pass    pass

	reservation reservation

	commits, flushes activity

	stats      deviceStats
	tableStats []tableStats

	// last is the newest transno published, which is what readers may see; done the newest one on disk.
	last, done atomic.Uint64
	// stored is the newest transno in the database. It is behind done only on a replica, whose log has the rest.
	stored atomic.Uint64
	leader atomic.Pointer[leader] // nil until Lead; set under mu
	// err is why the device stopped, nil while it works. It is set under mu.
	err     atomic.Pointer[error]
	view    atomic.Pointer[view]
	crowded atomic.Bool // Throttle waits

	mapping mapping
	dbBytes atomic.Int64 // the database's pages
	// freeBytes is its pages that are free after the last commit, or with the next one.
	freeBytes atomic.Int64

	firstOfStart store.Transno // the lowest transno of this start; guarded by mu

	mu sync.Mutex
	// open takes transactions; closed waits for the committer, syncing is being written; both may be nil. guarded by mu
	open, closed, syncing *layer
	replayed              store.Transno         // the last Tx.Replay of this start; guarded by mu
	wanted                store.Transno         // a caller waits for this one; guarded by mu
	following             bool                  // entries are applied; guarded by mu
	started               bool                  // Open has succeeded; guarded by mu
	closing               bool                  // guarded by mu
	sealed                bool                  // closing, and everything published is on disk; guarded by mu
	moved                 chan struct{}         // closed and replaced at each commit and at the stop; guarded by mu
	fns                   []func(store.Transno) // guarded by mu
	merge                 []byte                // scratch of mergeLocked; guarded by mu

	tail atomic.Pointer[tail] // of the backup or compaction that runs; nil without

	tellMu      sync.Mutex     // keeps the calls of fns in order
	compactMu   longlock.Mutex // held for the whole of a compaction
	writeMu     longlock.Mutex // held by who writes the database, and while it is replaced
	nameMu      sync.Mutex     // held, after writeMu, while file changes and takes the database's name
	writeFailed bool           // the database may show what is not on disk; guarded by writeMu
	repeated    bool           // both meta pages have the same records; guarded by writeMu
	copy        metaCopy       // guarded by writeMu

	converting chan struct{}  // capacity 1: full while the device compacts itself
	background sync.WaitGroup // that compaction, and the closing of replaced databases

	journalBytes atomic.Int64 // of all tables

	wake  chan struct{} // capacity 1: the committer has something to look at
	ended chan struct{} // the committer has returned

	once     sync.Once // the closing of db and lock
	closeErr error     // what it met; written in once
}

// Err implements store.Device.
func (d *Device) Err() error {
	if p := d.err.Load(); p != nil {
		return *p
	}
	return nil
}

// stop ends the device: nothing is published, committed or flushed after it. A nil cause is a close. It reports
// whether it was the first.
func (d *Device) stop(cause error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stopLocked(cause)
}

func (d *Device) stopLocked(cause error) bool {
	if d.err.Load() != nil {
		return false
	}
	err := fmt.Errorf("boltdev: %s: %w", d.o.Dir, store.ErrStopped)
	if cause != nil {
		err = fmt.Errorf("boltdev: %s: %w: %w", d.o.Dir, store.ErrStopped, cause)
		d.o.Log.Error("device stopped: it answers nothing that it cannot keep; mend the disk and start the target again",
			"dir", d.o.Dir, "err", cause)
	}
	d.err.Store(&err)
	d.crowded.Store(false)
	close(d.moved)
	d.moved = make(chan struct{})
	d.poke()
	return true
}

// poke makes the committer look.
func (d *Device) poke() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// crowdedLocked reports whether three txgs are alive and the open one is full.
func (d *Device) crowdedLocked() bool {
	c := d.err.Load() == nil && d.closed != nil && d.fullLocked(d.open)
	d.crowded.Store(c)
	return c
}

// pendingBytes is the memory of the layers alive.
func (d *Device) pendingBytes() int64 {
	var n int64
	for _, l := range d.view.Load().layers {
		n += l.bytes.Load()
	}
	return n
}

// Last implements store.KV.
func (d *Device) Last() store.Transno { return store.Transno(d.last.Load()) }

// Committed implements store.KV.
func (d *Device) Committed() store.Transno { return store.Transno(d.done.Load()) }

// Hasten implements store.KV.
func (d *Device) Hasten(n store.Transno) {
	if uint64(n) <= d.done.Load() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	// A number that nobody has would keep the device committing for ever.
	if ld := d.leader.Load(); ld != nil {
		ld.wantLocked(min(n, d.Last()))
	} else {
		d.hastenStoreLocked(n)
	}
}

// hastenStore starts to write the txg of transno n to the database.
func (d *Device) hastenStore(n store.Transno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hastenStoreLocked(n)
}

func (d *Device) hastenStoreLocked(n store.Transno) {
	if n = min(n, d.Last()); n > d.wanted {
		d.wanted = n
		d.poke()
	}
}

// Stored is the newest transno that the database holds. On a replica it may be below Committed.
func (d *Device) Stored() store.Transno { return store.Transno(d.stored.Load()) }

// WaitStored waits until the database holds transno n, which has been published.
func (d *Device) WaitStored(ctx context.Context, n store.Transno) error {
	d.hastenStore(n)
	return d.await(ctx, func() bool { return n <= d.Stored() })
}

// WaitCommitted implements store.KV.
func (d *Device) WaitCommitted(ctx context.Context, n store.Transno) error {
	d.Hasten(n)
	return d.await(ctx, func() bool { return n <= d.Committed() })
}

// await waits for something that a commit brings about.
func (d *Device) await(ctx context.Context, reached func() bool) error {
	for {
		d.mu.Lock()
		moved := d.moved
		d.mu.Unlock()
		if reached() {
			return nil
		}
		if d.err.Load() != nil {
			return d.Err()
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// OnCommitted implements store.KV.
func (d *Device) OnCommitted(fn func(store.Transno)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fns = append(d.fns, fn)
}

// Objects implements store.Device.
func (d *Device) Objects() store.Objects { return &d.objects }

// Close implements store.Device. It returns why the device failed, if it did.
func (d *Device) Close() error {
	d.mu.Lock()
	d.closing = true
	d.poke()
	d.mu.Unlock()
	<-d.ended
	if ld := d.leader.Load(); ld != nil {
		<-ld.ended
	}
	d.once.Do(func() {
		err := d.Err()
		if err == nil && !d.o.ReadOnly {
			err = d.objects.Flush(context.Background())
		}
		d.stop(nil)
		d.compactMu.Lock() // A compaction sees the stop at its next step.
		d.writeMu.Lock()
		if err == nil && !d.o.ReadOnly && !d.writeFailed {
			d.sealLocked()
		}
		d.readers.show(nil)
		d.writeMu.Unlock()
		d.compactMu.Unlock()
		d.objects.close()
		d.unregister()
		d.closeErr = errors.Join(err, d.closeFiles(), d.o.dir.Close())
		d.o.journals.close()
	})
	return d.closeErr
}

// sealLocked makes both meta pages equal, and says so in meta.copy. If that fails, the database is as after a crash, with everything committed.
func (d *Device) sealLocked() {
	var err error
	if !d.repeated {
		err = d.repeatLocked()
	}
	if err == nil {
		err = d.copy.save(d.readers.current.Load(), true)
	}
	if err != nil {
		d.o.Log.Warn("cannot mark the database as closed", "dir", d.o.Dir, "err", err)
	}
}

// closeFiles waits for the readers and closes the database. Precondition: nobody writes, and no reader can begin.
func (d *Device) closeFiles() error {
	d.background.Wait()
	d.readers.outlive()
	d.copy.close()
	return closeDB(d.db.Load(), d.file, d.broken)
}

// closeDB closes a database. One that bbolt has panicked in is let go with its file; its map stays.
func closeDB(db *bolt.DB, file *os.File, broken bool) error {
	if broken {
		return file.Close()
	}
	return db.Close()
}

// stoppedErr is Err, or ErrStopped while a close is under way.
func (d *Device) stoppedErr() error {
	if err := d.Err(); err != nil {
		return err
	}
	return fmt.Errorf("boltdev: %s: closing: %w", d.o.Dir, store.ErrStopped)
}
