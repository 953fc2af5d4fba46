package boltdev

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// Part of a device's reserve is held: allocated on the disk, so that nobody else who writes there can take it.
//
//   - The database's part lies behind its last page, allocated without changing the file's size. Commits grow into it.
//   - An OST's commits are small. It holds most in the empty file "reserve", which it removes when a replay or a commit finds the disk full.
//
// Invariant: a commit begins only when the pages that it may add are allocated. Until then it waits, and the device is
// stalled.
//
// A file system without fallocate(2) holds nothing, and one that copies on write does not keep the promise. There a
// commit can still meet a full disk, which stops the device.

const reserveName = "reserve"

// roomEvery is how often a device that waits for room looks for it. Nothing tells it of other writers' removals.
const roomEvery = 100 * time.Millisecond

// reservation keeps the held part of the reserve allocated, and lets commits, replays and rebuilds wait for room.
type reservation struct {
	dir   *dataDir
	path  string // of dir
	log   *slog.Logger
	space *space // is told how much is held
	// givenUp reports whether a wait for room is to end without it.
	givenUp func() bool

	// stalled counts the waits for room.
	stalled atomic.Int32
	// replaying is Device.SetReplaying's.
	replaying atomic.Pointer[func() bool]
	// overdrafts has the fid.ObjectID of each object for which Overdraw was called.
	overdrafts sync.Map

	// Only who writes the database uses these three, in holdDatabase and holdFile.
	file        *os.File // the database that end speaks of
	end         int64    // of what is allocated in it
	unsupported bool     // the file system cannot allocate ahead

	mu sync.Mutex // held while the file "reserve" is made or removed
}

// holdDatabase allocates need bytes behind the last page of a database of size bytes, and beyond that as much of the
// held part as there is room for. It reports whether a commit may add need bytes. The caller is the only writer of the
// database.
func (r *reservation) holdDatabase(file *os.File, size, need int64) bool {
	want := r.space.holdBytes()
	if r.space.objects {
		want /= 8
	}
	before := r.end
	if r.file != file {
		r.file = file
		r.end = 0
		var st unix.Stat_t
		if !r.extend(size+want) && unix.Fstat(int(file.Fd()), &st) == nil {
			r.end = st.Blocks * (512 - 2) // What an earlier start has allocated, less the file system's own tables.
		}
	}
	// Topping up in steps keeps fallocate out of most commits.
	if missing := size + want - r.end; missing > want/8 && r.space.avail.Load() > missing {
		r.extend(size + want)
	}
	r.extend(size + need)
	ahead := max(r.end-size, 0)
	if r.unsupported {
		ahead = 0
	}
	if r.end != before {
		_, _ = r.space.refresh() // First, or the same bytes would count as free and as held.
	}
	r.space.held.aheadBytes.Store(ahead)
	return r.unsupported || r.end >= size+need
}

// extend allocates the database's file up to end, and reports whether that has worked.
func (r *reservation) extend(end int64) bool {
	if r.unsupported || end <= r.end {
		return true
	}
	err := retry(func() error { return unix.Fallocate(int(r.file.Fd()), unix.FALLOC_FL_KEEP_SIZE, r.end, end-r.end) })
	switch {
	case err == nil:
		r.end = end
	case isFull(err):
		return false
	default: // If the disk has failed, the commit finds out.
		r.unsupported = true
	}
	return true
}

func isFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// holdFile makes an OST's file "reserve" if it is missing and there is room. The caller is the only writer of the
// database.
func (r *reservation) holdFile() {
	want := r.space.holdBytes()
	if r.unsupported || !r.space.objects || r.space.held.fileBytes.Load() > 0 || r.isReplaying() || r.stalled.Load() > 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	path := filepath.Join(r.path, reserveName)
	var st unix.Stat_t
	if unix.Lstat(path, &st) == nil && st.Blocks*512 >= want { // An earlier start has made it.
		r.space.held.fileBytes.Store(want)
		return
	}
	if !r.space.room(0) {
		return
	}
	f, err := r.dir.openNoFollow(reserveName, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return // The device works without it.
	}
	defer f.Close()
	if retry(func() error { return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, want) }) != nil {
		_ = r.dir.Remove(reserveName)
		return
	}
	_, _ = r.space.refresh()
	r.space.held.fileBytes.Store(want)
}

// releaseFile gives the file "reserve" back to the disk, and reports whether there was one.
func (r *reservation) releaseFile() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.space.held.fileBytes.Store(0)
	r.space.stale.Store(true)
	return r.dir.Remove(reserveName) == nil
}

// awaitRoom calls try until it succeeds. It gives up with ErrNoSpace when the device closes or stops.
func (r *reservation) awaitRoom(what string, try func() bool) error {
	if try() || (r.releaseFile() && try()) {
		return nil
	}
	r.stalled.Add(1)
	defer r.stalled.Add(-1)
	r.log.Error("the disk is full: the target waits, and goes on by itself once you make room on that disk", "dir", r.path,
		"waiting", what)
	for {
		time.Sleep(roomEvery)
		if try() {
			r.log.Info("the disk has room again", "dir", r.path)
			return nil
		}
		if r.givenUp() {
			return fmt.Errorf("%s: %w", what, store.ErrNoSpace)
		}
	}
}

func (r *reservation) isReplaying() bool {
	f := r.replaying.Load()
	return f != nil && (*f)()
}

// Overdraw implements store.Overdrawer.
func (o *objects) Overdraw(id fid.ObjectID) (end func()) {
	overdrafts := &o.d.reservation.overdrafts
	overdrafts.Store(id, true)
	return func() { overdrafts.Delete(id) }
}

func (r *reservation) hasOverdraft(id fid.ObjectID) bool {
	_, ok := r.overdrafts.Load(id)
	return ok
}

// isOpenTo reports whether writes to an object may use the reserve now.
func (r *reservation) isOpenTo(id fid.ObjectID) bool { return r.isReplaying() || r.hasOverdraft(id) }

// repeatWhileFull repeats a system call that has failed with err for as long as the disk is full, if the reserve is
// open to its object. Any other error it returns as it is.
func (r *reservation) repeatWhileFull(id fid.ObjectID, err error, call func() error) error {
	if isFull(err) && r.isOpenTo(id) {
		_ = r.awaitRoom("replay or truncate", func() bool { // If it gives up, err is the last call's.
			err = call()
			return !isFull(err)
		})
	}
	return err
}

// awaitRebuildRoom waits until the disk has need bytes free, and returns false if it gives up first.
func (r *reservation) awaitRebuildRoom(need int64) bool {
	r.log.Error("no room to rebuild the database: commits wait until there is", "dir", r.path, "need_bytes", need)
	r.stalled.Add(1)
	defer r.stalled.Add(-1)
	for availBytes(r.path) < need {
		if r.givenUp() {
			return false
		}
		time.Sleep(roomEvery)
	}
	return true
}

// hold allocates both held parts at a start, as far as there is room.
func (d *Device) hold() {
	if d.o.ReadOnly {
		return
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	d.measure()
}

// awaitCommitRoom waits until the commit of l cannot meet a full disk.
func (d *Device) awaitCommitRoom(l *layer) error {
	return d.reservation.awaitRoom("commit", func() bool {
		d.writeMu.Lock()
		defer d.writeMu.Unlock()
		cost, _ := d.costOf(l, d.dbBytes.Load())
		return d.reservation.holdDatabase(d.file, d.dbBytes.Load(), max(cost-d.freeBytes.Load(), 0))
	})
}

// Stalled reports whether a commit, a replay or an overdraft waits for room on the disk.
func (d *Device) Stalled() bool { return d.reservation.stalled.Load() > 0 }

// SetReplaying gives the device a function that reports whether the target replays its clients' requests now. While it
// does, writes to objects may use the reserve, and wait for room instead of failing.
func (d *Device) SetReplaying(replaying func() bool) { d.reservation.replaying.Store(&replaying) }
