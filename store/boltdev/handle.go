package boltdev

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// handle implements store.Object.
type handle struct {
	o      *objects
	f      *file
	closed atomic.Bool
}

// use panics after Close: the descriptor may be another object's by then.
func (h *handle) use() error {
	if h.closed.Load() {
		panic(fmt.Sprintf("boltdev: object %v used after Close", h.f.id))
	}
	if h.o.d.err.Load() != nil {
		return h.o.d.Err()
	}
	return nil
}

func (h *handle) wrap(what string, err error) error {
	return h.o.wrap(what+" "+h.f.id.String(), err)
}

// retry repeats a system call that a signal has interrupted.
func retry(f func() error) error {
	for {
		if err := f(); err != unix.EINTR {
			return err
		}
	}
}

// ReadAt implements store.Object.
func (h *handle) ReadAt(b []byte, off int64) (int, error) {
	if err := h.use(); err != nil {
		return 0, err
	}
	n := 0
	for n < len(b) {
		m, err := unix.Pread(h.f.fd, b[n:], off+int64(n))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return n, h.wrap("read", err)
		}
		if m == 0 {
			break
		}
		n += m
	}
	return n, nil
}

// SendTo implements store.Sender.
func (h *handle) SendTo(socket int, off int64, n int) (int, error) {
	if err := h.use(); err != nil {
		return 0, err
	}
	return unix.Sendfile(socket, h.f.fd, &off, n)
}

// Advise implements store.Adviser. Pages leave the cache only when they are on the disk.
func (h *handle) Advise(drop bool, off, n int64) error {
	if err := h.use(); err != nil {
		return err
	}
	if off < 0 || n < 0 || off+n < 0 { // Below, any error counts as the disk's.
		return h.wrap("advise", unix.EINVAL)
	}
	advice := unix.FADV_WILLNEED
	if drop {
		advice = unix.FADV_DONTNEED
		const all = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
		err := h.o.sync(&h.f.syncMu, h.f.id, func() error {
			return retry(func() error { return unix.SyncFileRange(h.f.fd, off, n, all) })
		})
		if err != nil {
			return err
		}
	}
	if err := retry(func() error { return unix.Fadvise(h.f.fd, off, n, advice) }); err != nil {
		return h.wrap("advise", err)
	}
	return nil
}

// OpenFile implements store.Opener.
func (h *handle) OpenFile() (*os.File, error) {
	if err := h.use(); err != nil {
		return nil, err
	}
	return os.Open(fmt.Sprintf("/proc/self/fd/%d", h.f.fd))
}

// WriteAt implements store.Object.
func (h *handle) WriteAt(b []byte, off int64) error { return h.write(b, off, false) }

// StreamAt implements store.Streamer.
func (h *handle) StreamAt(b []byte, off int64) error { return h.write(b, off, true) }

func (h *handle) write(b []byte, off int64, stream bool) error {
	if err := h.use(); err != nil {
		return err
	}
	const block = 4096 // One byte may take so much.
	if !h.o.d.space.write(max(int64(len(b)), block)) && !h.o.d.reservation.isOpenTo(h.f.id) && !h.allocated(off, int64(len(b))) {
		return h.wrap("write", unix.ENOSPC)
	}
	for n := 0; n < len(b); {
		m, err := h.pwrite(b[n:], off+int64(n), stream)
		if isFull(err) {
			err = h.o.d.reservation.repeatWhileFull(h.f.id, err, func() (err error) {
				m, err = h.pwrite(b[n:], off+int64(n), stream)
				return err
			})
		}
		if err == unix.EINTR {
			continue
		}
		if m > 0 {
			n += m
			h.o.touched(h.f)
		}
		if err != nil {
			return h.wrap("write", err)
		}
	}
	return nil
}

// allocated reports whether a write into a range takes no new space: who has allocated it may write, on a full device
// too. Space that was allocated and never written shows as a hole; so a file that has blocks for all its size counts.
func (h *handle) allocated(off, n int64) bool {
	size, blocks, err := h.Stat()
	if err != nil || off < 0 || off+n > size {
		return false
	}
	if blocks*512 >= size {
		return true
	}
	hole, err := h.SeekHole(off)
	return err == nil && hole >= off+n
}

// Truncate implements store.Object.
func (h *handle) Truncate(size int64) error {
	if err := h.use(); err != nil {
		return err
	}
	if err := retry(func() error { return unix.Ftruncate(h.f.fd, size) }); err != nil {
		return h.wrap("truncate", err)
	}
	h.o.touched(h.f)
	return nil
}

// Fallocate implements store.Object.
func (h *handle) Fallocate(mode uint32, off, n int64) error {
	if err := h.use(); err != nil {
		return err
	}
	switch mode {
	case 0, store.FallocKeepSize, store.FallocZeroRange, store.FallocZeroRange | store.FallocKeepSize:
		if n > 0 && !h.o.d.space.write(n) && !h.o.d.reservation.isOpenTo(h.f.id) {
			return h.wrap("fallocate", unix.ENOSPC)
		}
	case store.FallocPunchHole | store.FallocKeepSize:
	default:
		return h.wrap(fmt.Sprintf("fallocate mode %#x", mode), unix.EOPNOTSUPP)
	}
	err := h.fallocate(mode, off, n)
	if errors.Is(err, unix.EFBIG) && mode&store.FallocPunchHole != 0 && off+n > 0 {
		err = h.punch(off, n)
	}
	if err != nil {
		return h.wrap("fallocate", err)
	}
	h.o.touched(h.f)
	return nil
}

func (h *handle) fallocate(mode uint32, off, n int64) error {
	call := func() error { return retry(func() error { return unix.Fallocate(h.f.fd, mode, off, n) }) }
	return h.o.d.reservation.repeatWhileFull(h.f.id, call(), call)
}

// punch punches a range that ends behind what the file system below can have in a file.
func (h *handle) punch(off, n int64) error {
	size, _, err := h.Stat()
	// Space allocated behind the end is taken along as far as ext4 with blocks of 4 KiB can have it, less half.
	for _, end := range []int64{8 << 40, size} {
		if end = min(max(end, size), off+n); end <= off || err != nil {
			return err
		}
		err = h.fallocate(store.FallocPunchHole|store.FallocKeepSize, off, end-off)
		if !errors.Is(err, unix.EFBIG) {
			return err
		}
		err = nil // all that there is lies before the next end
	}
	return err
}

// SeekData implements store.Object.
func (h *handle) SeekData(off int64) (int64, error) { return h.seek(off, unix.SEEK_DATA) }

// SeekHole implements store.Object.
func (h *handle) SeekHole(off int64) (int64, error) { return h.seek(off, unix.SEEK_HOLE) }

func (h *handle) seek(off int64, whence int) (int64, error) {
	if err := h.use(); err != nil {
		return 0, err
	}
	n, err := unix.Seek(h.f.fd, off, whence)
	if errors.Is(err, unix.ENXIO) {
		return 0, store.ErrNotFound
	}
	if err != nil {
		return 0, h.wrap("seek", err)
	}
	return n, nil
}

// Stat implements store.Object.
func (h *handle) Stat() (size, blocks int64, err error) {
	if err := h.use(); err != nil {
		return 0, 0, err
	}
	var st unix.Stat_t
	if err := retry(func() error { return unix.Fstat(h.f.fd, &st) }); err != nil {
		return 0, 0, h.wrap("stat", err)
	}
	return st.Size, st.Blocks, nil
}

// Sync implements store.Object.
func (h *handle) Sync() error {
	if err := h.use(); err != nil {
		return err
	}
	if h.f.removed.Load() {
		return nil
	}
	k := folderOf(h.f.id)
	h.o.mu.Lock()
	dirty := h.o.dirtyDirs[k] || h.o.flushing[k]
	h.o.mu.Unlock()
	err := h.o.sync(&h.f.syncMu, h.f.id, func() error {
		if err := h.o.d.fault("sync"); err != nil {
			return err
		}
		return h.o.d.o.disk().Fdatasync(h.f.fd)
	})
	// The folder stays marked: other objects of it may have been made meanwhile.
	if err == nil && dirty {
		err = h.o.syncDir(k)
	}
	return err
}

// Close implements store.Object.
func (h *handle) Close() error {
	if h.closed.Swap(true) {
		panic(fmt.Sprintf("boltdev: object %v closed twice", h.f.id))
	}
	h.o.files.put(h.f)
	return nil
}
