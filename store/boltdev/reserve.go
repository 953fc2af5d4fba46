package boltdev

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// Part of a device's reserve is held: allocated on the disk, so that nobody else who writes there can take it.
//
//   - The database's part lies behind its last page, allocated without changing the file's size. Commits grow into it.
//   - An OST's commits are small. It holds most in the empty file "reserve", which it removes when a replay or a commit finds the disk full.
//
// Invariant: a commit begins only when the pages that it may add are allocated. Until then it waits, and the device is stalled.
//
// A file system without fallocate(2) holds nothing, and one that copies on write does not keep the promise. There a commit can still
// meet a full disk, which stops the device.

const reserveName = "reserve"

// roomEvery is how often a device that waits for room looks for it. Nothing tells it of other writers' removals.
const roomEvery = 100 * time.Millisecond

// held is the allocated part of the reserve.
type held struct {
	// aheadBytes is what is allocated behind the database's last page, and fileBytes what is allocated to the file "reserve".
	aheadBytes, fileBytes atomic.Int64
	// stalled counts the commits and replays that wait for room.
	stalled atomic.Int32
	// replaying is Device.SetReplaying's.
	replaying atomic.Pointer[func() bool]

	file        *os.File // the database that end speaks of; guarded by Device.writeMu
	end         int64    // of what is allocated in it; guarded by Device.writeMu
	unsupported bool     // guarded by Device.writeMu

	mu sync.Mutex // held while the file "reserve" is made or removed
}

func (h *held) bytes() int64 { return h.aheadBytes.Load() + h.fileBytes.Load() }

// holdLocked allocates need bytes behind the database's last page, and beyond that as much of the held part as there is room for.
// It reports whether a commit may add need bytes. Precondition: writeMu is held.
func (d *Device) holdLocked(need int64) bool {
	h, size, want := &d.space.held, d.dbBytes.Load(), d.space.holdBytes()
	if d.space.objects {
		want /= 8
	}
	before := h.end
	if h.file != d.file {
		h.file, h.end = d.file, 0
		var st unix.Stat_t
		if !h.extend(size+want) && unix.Fstat(int(d.file.Fd()), &st) == nil {
			h.end = st.Blocks * (512 - 2) // What an earlier start has allocated, less the file system's own tables.
		}
	}
	// Topping up in steps keeps fallocate out of most commits.
	if missing := size + want - h.end; missing > want/8 && d.space.avail.Load() > missing {
		h.extend(size + want)
	}
	h.extend(size + need)
	ahead := max(h.end-size, 0)
	if h.unsupported {
		ahead = 0
	}
	if h.end != before {
		_, _ = d.space.refresh() // First, or the same bytes would count as free and as held.
	}
	h.aheadBytes.Store(ahead)
	return h.unsupported || h.end >= size+need
}

// extend allocates the database's file up to end, and reports whether that has worked.
func (h *held) extend(end int64) bool {
	if h.unsupported || end <= h.end {
		return true
	}
	err := retry(func() error { return unix.Fallocate(int(h.file.Fd()), unix.FALLOC_FL_KEEP_SIZE, h.end, end-h.end) })
	switch {
	case err == nil:
		h.end = end
	case isFull(err):
		return false
	default: // If the disk has failed, the commit finds out.
		h.unsupported = true
	}
	return true
}

func isFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// hold allocates both held parts at a start, as far as there is room.
func (d *Device) hold() {
	if d.o.ReadOnly {
		return
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	d.measure()
}

// holdFileLocked makes an OST's file "reserve" if it is missing and there is room. Precondition: writeMu is held.
func (d *Device) holdFileLocked() {
	h, want := &d.space.held, d.space.holdBytes()
	if h.unsupported || !d.space.objects || h.fileBytes.Load() > 0 || d.isReplaying() || d.Stalled() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	path := filepath.Join(d.o.Dir, reserveName)
	var st unix.Stat_t
	if unix.Lstat(path, &st) == nil && st.Blocks*512 >= want { // An earlier start has made it.
		h.fileBytes.Store(want)
		return
	}
	if !d.space.room(0) {
		return
	}
	f, err := d.o.dir.openNoFollow(reserveName, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return // The device works without it.
	}
	defer f.Close()
	if retry(func() error { return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, want) }) != nil {
		_ = d.o.dir.Remove(reserveName)
		return
	}
	_, _ = d.space.refresh()
	h.fileBytes.Store(want)
}

// releaseFile gives the file "reserve" back to the disk, and reports whether there was one.
func (d *Device) releaseFile() bool {
	h := &d.space.held
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fileBytes.Store(0)
	d.space.stale.Store(true)
	return d.o.dir.Remove(reserveName) == nil
}

// awaitCommitRoom waits until the commit of l cannot meet a full disk.
func (d *Device) awaitCommitRoom(l *layer) error {
	return d.awaitRoom("commit", func() bool {
		d.writeMu.Lock()
		defer d.writeMu.Unlock()
		cost, _ := d.costOf(l, d.dbBytes.Load())
		return d.holdLocked(max(cost-d.freeBytes.Load(), 0))
	})
}

// awaitRoom calls try until it succeeds. It gives up with ErrNoSpace when the device closes or stops.
func (d *Device) awaitRoom(what string, try func() bool) error {
	if try() || d.releaseFile() && try() {
		return nil
	}
	d.space.held.stalled.Add(1)
	defer d.space.held.stalled.Add(-1)
	d.o.Log.Error("the disk is full: the target waits, and goes on by itself once you make room on that disk", "dir", d.o.Dir, "waiting", what)
	for {
		time.Sleep(roomEvery)
		if try() {
			d.o.Log.Info("the disk has room again", "dir", d.o.Dir)
			return nil
		}
		d.mu.Lock()
		closing := d.closing
		d.mu.Unlock()
		if closing || d.Err() != nil {
			return fmt.Errorf("%s: %w", what, store.ErrNoSpace)
		}
	}
}

// Stalled reports whether a commit or a replay waits for room on the disk.
func (d *Device) Stalled() bool { return d.space.held.stalled.Load() > 0 }

// SetReplaying gives the device a function that reports whether the target replays its clients' requests now. While it does, writes to
// objects may use the reserve, and wait for room instead of failing.
func (d *Device) SetReplaying(replaying func() bool) { d.space.held.replaying.Store(&replaying) }

func (d *Device) isReplaying() bool {
	f := d.space.held.replaying.Load()
	return f != nil && (*f)()
}

// replayAgain repeats a replay's system call that has failed with err for as long as the disk is full. Any other error it returns as it is.
func (d *Device) replayAgain(err error, call func() error) error {
	if isFull(err) && d.isReplaying() {
		_ = d.awaitRoom("replay", func() bool { // If it gives up, err is the last call's.
			err = call()
			return !isFull(err)
		})
	}
	return err
}
