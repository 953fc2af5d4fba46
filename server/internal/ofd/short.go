package ofd

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// This file is about objects whose file is shorter or longer than their record says, or gone. The record's size counts.
// Reading leaves the file as it is. The first change gives it the right length.

// noFile stands for the file of an object that has a record and no file. It is empty, and cannot be changed.
type noFile struct{}

func (noFile) ReadAt([]byte, int64) (int, error)    { return 0, nil }
func (noFile) WriteAt([]byte, int64) error          { return syscall.EIO }
func (noFile) Truncate(int64) error                 { return syscall.EIO }
func (noFile) Fallocate(uint32, int64, int64) error { return syscall.EIO }
func (noFile) SeekData(int64) (int64, error)        { return 0, store.ErrNotFound }
func (noFile) SeekHole(int64) (int64, error)        { return 0, store.ErrNotFound }
func (noFile) Stat() (int64, int64, error)          { return 0, 0, nil }
func (noFile) Sync() error                          { return nil }
func (noFile) Close() error                         { return nil }

// acquire is Objects.acquire for a change. The file then has the object's size.
func (w *Writer) acquire(ctx context.Context, e *env.Env, id fid.ObjectID, mode ioMode) (*Object, error) {
	ob, err := w.objects.acquire(e, id, mode)
	if ob == nil {
		return nil, err
	}
	size := ob.size.Load() // Before the stat: another writer extends the file first, and the size after.
	fileSize, _, err := ob.file.Stat()
	if err != nil {
		w.objects.release(ob, mode)
		return nil, fmt.Errorf("ost: object %v: %w", id, err)
	}
	fits := fileSize == size || (fileSize > size && mode == ioShared)
	if fits && !ob.tooLong.Load() && ob.hasFile() {
		return ob, nil
	}
	if mode == ioExclusive {
		if err := w.restoreLength(ctx, e, ob); err != nil {
			w.objects.release(ob, mode)
			return nil, fmt.Errorf("ost: object %v: %w", id, err)
		}
		return ob, nil
	}
	w.objects.release(ob, ioShared)
	if ob, err = w.acquire(ctx, e, id, ioExclusive); ob == nil {
		return nil, err
	}
	w.objects.release(ob, ioExclusive)
	return w.objects.acquire(e, id, ioShared)
}

// restoreLength gives an object a file of its size.
// Precondition: ob is loaded, and ob.io is held exclusively.
func (w *Writer) restoreLength(ctx context.Context, e *env.Env, ob *Object) error {
	size := ob.Size()
	if err := w.objects.reopen(ob); err != nil {
		return err
	}
	fileSize, _, err := ob.file.Stat()
	if err != nil {
		return err
	}
	if uint64(fileSize) < size { // The loss is on disk before zeros take the place of the lost bytes.
		if err := w.recordLoss(ctx, e, ob, extent.Extent{Start: uint64(fileSize), End: size}); err != nil {
			return err
		}
	}
	if !ob.hasFile() {
		if err := w.dev.Objects().Create([]fid.ObjectID{ob.id}); err != nil {
			return err
		}
		if err := w.objects.reopen(ob); err != nil {
			return err
		}
	}
	if err := ob.file.Truncate(int64(size)); err != nil {
		return err
	}
	if err := w.committer.syncFile(ob); err != nil {
		return err
	}
	ob.tooLong.Store(false)
	return nil
}

// recordLoss reports that the end of an object's file is lost, and waits until the tables have that on disk. Blocks keep
// their checksums, so they are readable again if the file is put back.
// Precondition: as for restoreLength.
func (w *Writer) recordLoss(ctx context.Context, e *env.Env, ob *Object, gap extent.Extent) error {
	lock := w.locks.lock(ob, rangeLock{ext: gap})
	defer w.locks.unlock(ob, lock)
	ob.mu.Lock()
	_ = w.damage.reportShortLocked(ob, gap.Start)
	ob.mu.Unlock()
	rest := WholeBlocks(gap)
	for {
		list, err := w.sums.recordedSegments(e, ob, rest, segmentBatch)
		if err != nil {
			return err
		}
		ob.mu.Lock()
		for _, index := range list {
			var s *segment
			if s, err = w.sums.dirtyLocked(e, ob, index); err != nil {
				break
			}
			part := rest.Intersect(segmentExtent(index))
			markDamaged(s.entries(part))
			rest.Start = part.End
		}
		last := len(list) < segmentBatch
		if last && err == nil {
			ob.rec.lost = hull(ob.rec.lost, gap)
			ob.rec.lostFile = !ob.hasFile()
		}
		ob.mu.Unlock()
		n, spillErr := w.sums.spill(ob)
		if err := errors.Join(err, spillErr); err != nil {
			return err
		}
		if last {
			return w.dev.WaitCommitted(ctx, n)
		}
	}
}

// markDamaged makes blocks bad, or lost if they have no checksum.
func markDamaged(list []entry) {
	for i, block := range list {
		switch block.state {
		case hasChecksum:
			list[i].state = bad
		case noChecksum, lost:
			list[i] = entry{state: lost}
		}
	}
}

// trimLost shortens the object's lost extent if its end lies in ext, whole blocks that have become zeros.
func (w *Writer) trimLost(ob *Object, ext extent.Extent) error {
	gap := ob.lostExtent()
	if ext.Empty() || !gap.Overlaps(ext) || ext.End < gap.End {
		return nil
	}
	if err := w.committer.syncFile(ob); err != nil { // The zeros are flushed first, as in setEntries.
		return err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.rec.endLossAt(ext.Start)
	return nil
}
