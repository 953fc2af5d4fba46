package ost

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// This file is about objects whose file is shorter or longer than their record says, or gone. The record's size counts. Reading leaves the
// file as it is; the first change refits it.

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

func lossKind(wholeFile bool) scrub.Kind {
	if wholeFile {
		return scrub.KindMissing
	}
	return scrub.KindShort
}

// reportShortLocked is reportLocked for a file that lacks the byte at off.
func (o *OST) reportShortLocked(ob *object, off uint64) error {
	if ob.h == (noFile{}) {
		return o.reportLocked(ob, scrub.KindMissing, 0, fmt.Sprintf("the object's file is gone; it had %d bytes", ob.size.Load()))
	}
	return o.reportLocked(ob, scrub.KindShort, off, fmt.Sprintf("the object's file is shorter than its %d bytes", ob.size.Load()))
}

// checkLength reports a file that ends before end, and returns a damageError for it.
// Precondition: ob.io is held, and the object has end bytes.
func (o *OST) checkLength(ob *object, end uint64) error {
	size, _, err := ob.h.Stat()
	if err != nil || uint64(size) >= end {
		return err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return o.reportShortLocked(ob, uint64(size))
}

// acquireToChange is acquire for who changes the file, which then has the object's size.
func (o *OST) acquireToChange(ctx context.Context, e *env.Env, id fid.ObjectID, mode ioMode) (*object, error) {
	ob, err := o.acquire(e, id, mode)
	if ob == nil {
		return nil, err
	}
	size := ob.size.Load()
	has, _, err := ob.h.Stat()
	// Beside other writers, a longer file is no fault.
	if err == nil && !ob.tooLong.Load() && ob.h != (noFile{}) && (has == size || has > size && mode == ioShared) {
		return ob, nil
	}
	if err == nil && mode == ioExclusive {
		if err = o.refit(ctx, e, ob); err == nil {
			return ob, nil
		}
	}
	o.release(ob, mode)
	if err != nil {
		return nil, fmt.Errorf("ost: object %v: %w", id, err)
	}
	if ob, err = o.acquireToChange(ctx, e, id, ioExclusive); ob == nil {
		return nil, err
	}
	o.release(ob, ioExclusive)
	return o.acquire(e, id, mode)
}

// refit gives an object a file of its size. What the file has lost is on disk as damaged before zeros take its place.
// Precondition: ob is loaded, and ob.io is held whole.
func (o *OST) refit(ctx context.Context, e *env.Env, ob *object) error {
	objects, size := o.o.Device.Objects(), uint64(ob.size.Load())
	if err := o.reopen(ob); err != nil {
		return err
	}
	has, _, err := ob.h.Stat()
	if err == nil && uint64(has) < size {
		err = o.condemn(ctx, e, ob, extent.Extent{Start: uint64(has), End: size})
	}
	if err == nil && ob.h == (noFile{}) {
		if err = objects.Create([]fid.ObjectID{ob.id}); err == nil {
			err = o.reopen(ob)
		}
	}
	if err == nil {
		err = ob.h.Truncate(int64(size))
	}
	if err == nil {
		err = o.syncFile(ob)
	}
	if err == nil {
		ob.tooLong.Store(false)
	}
	return err
}

// reopen puts the object's file in the place of noFile, if it has one again.
// Precondition: as for refit.
func (o *OST) reopen(ob *object) error {
	if ob.h != (noFile{}) {
		return nil
	}
	h, err := o.o.Device.Objects().Open(ob.id)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err == nil {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		ob.h, ob.rec.unsure = h, false
		ob.digestSpent.Store(false)
	}
	return err
}

// condemn reports the loss of the end of an object's file, and waits until the tables have it on disk. Blocks keep their sums, so they are
// readable again if the file is put back.
// Precondition: as for refit.
func (o *OST) condemn(ctx context.Context, e *env.Env, ob *object, gap extent.Extent) error {
	defer o.letGo(ob, o.hold(ob, claim{ext: gap}))
	ob.mu.Lock()
	_ = o.reportShortLocked(ob, gap.Start)
	ob.mu.Unlock()
	for rest := wholeBlocks(gap); ; {
		list, err := o.recordedSegments(e, ob, rest, segmentBatch)
		if err != nil {
			return err
		}
		ob.mu.Lock()
		for _, index := range list {
			var s *segment
			if s, err = o.dirtyLocked(e, ob, index); err != nil {
				break
			}
			part := rest.Intersect(segmentExtent(index))
			condemnEntries(s.entries(part))
			rest.Start = part.End
		}
		last := len(list) < segmentBatch
		if last && err == nil {
			ob.rec.lost, ob.rec.lostFile = hull(ob.rec.lost, gap), ob.h == (noFile{})
		}
		ob.mu.Unlock()
		n, spillErr := o.spill(ob)
		if err = errors.Join(err, spillErr); err != nil {
			return err
		}
		if last {
			return o.o.Device.WaitCommitted(ctx, n)
		}
	}
}

func condemnEntries(list []entry) {
	for i, n := range list {
		if n.state == summed {
			list[i].state = bad
		} else if n.state != bad {
			list[i] = entry{state: lost}
		}
	}
}

// trimLost shortens the object's lost extent if its end lies in ext, whole blocks that have become zeros.
func (o *OST) trimLost(ob *object, ext extent.Extent) error {
	gap := ob.lostExtent()
	if ext.Empty() || !gap.Overlaps(ext) || ext.End < gap.End {
		return nil
	}
	if err := o.syncFile(ob); err != nil { // As in putEntries.
		return err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.rec.loseNothingFrom(ext.Start)
	return nil
}

// loseNothingFrom ends the lost extent at off at the latest.
func (r *record) loseNothingFrom(off uint64) {
	r.lost.End = min(r.lost.End, off)
	if r.lost.Empty() {
		r.lost, r.lostFile, r.unverifiable = extent.Extent{}, false, false
	}
}
