package boltdev

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// failsDisk tells an error of the whole disk from that of one block or file. It stops the device for the first kind, so
// that clients wait for the target instead of getting EIO, and nothing is recorded as damaged.
func (o *objects) failsDisk(what string, err error) bool {
	dead := errors.Is(err, unix.EIO) && unix.Fsync(int(o.root.Fd())) != nil
	if o.d.o.ReadOnly || (!dead && !errors.Is(err, unix.EROFS)) {
		return false
	}
	o.d.stop(fmt.Errorf("%s: %w", what, err))
	return true
}

// pastOldError repeats a flush that has failed. The kernel keeps a write error until somebody has seen it, so the first
// flush of a start may report one of an earlier start. Precondition: this start has written nothing there, and will not
// trust the page cache.
func pastOldError(flush func() error) error {
	if flush() == nil {
		return nil
	}
	return flush()
}

// DropCache makes the next reads of the object come from the disk. A failed write-back leaves clean pages that no later
// flush writes.
// Precondition: this start has not written the object.
func (h *handle) DropCache() error {
	if err := h.use(); err != nil {
		return err
	}
	const all = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	err := pastOldError(func() error { return unix.SyncFileRange(h.f.fd, 0, 0, all) })
	if err == nil {
		err = unix.Fadvise(h.f.fd, 0, 0, unix.FADV_DONTNEED)
	}
	if err != nil {
		h.o.d.stop(fmt.Errorf("dropping the cache of object %v: %w", h.f.id, err))
	}
	return h.o.d.Err()
}

// CloseUnused is Close for a start that has failed. If nothing was published it gives the start count back, which a
// service that fails every few seconds would use up within weeks. Precondition: nobody has been told Starts.
func (d *Device) CloseUnused() error {
	d.mu.Lock()
	unused := d.Last() < d.firstOfStart
	d.mu.Unlock()
	var err error
	if unused && d.Err() == nil {
		err = d.change("start count", func(r *records) { r.starts-- })
	}
	return errors.Join(err, d.Close())
}
