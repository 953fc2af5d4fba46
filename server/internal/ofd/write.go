package ofd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/crc32c"
	"github.com/strakefs/strake/store"
)

// Writer changes the bytes of objects together with their checksums.
type Writer struct {
	target     string
	dev        store.Device
	objects    *Objects
	groups     *Groups
	transnos   *Transnos
	active     *activeList
	locks      *rangeLocks
	intents    *intents
	sums       *checksums
	digests    *digests
	accounting *Accounting
	committer  *Committer
	preserver  Preserver
	damage     *reporter
	faults     faults
	cacheMiB   *atomic.Int64
}

// Write is a write to one object.
type Write struct {
	ID fid.ObjectID
	// Runs are where Data goes: at least one, in ascending order, below MaxObjectBytes.
	Runs []extent.Extent
	Data []byte
	// PageSums are the crc32c of each 4 KiB of Data, as far as the caller has them from verifying the transfer.
	PageSums []uint32
	// Owner counts if the object has none yet.
	Owner Owner
	Mtime attr.Time
	// Replay is the transno that the change had in an earlier start, or 0 for a new change.
	Replay uint64
	// ByHealer says that no client asks for the change: see Attr.WrittenVersion.
	ByHealer bool
}

// Result is the outcome of a change.
type Result struct {
	// Transno is the change's, which is durable once Transnos.Committed has reached it. A replay keeps the one it had. It
	// is 0 if nothing was done: the object was destroyed, or has the replayed change already.
	Transno uint64
	// Attr is the object right after the change.
	Attr Attr
}

// Write writes to an object. It waits for the disk only if the object needs a new write-intent mark, or is damaged.
func (w *Writer) Write(ctx context.Context, e *env.Env, req *Write) (Result, error) {
	ob, err := w.acquire(ctx, e, req.ID, ioShared)
	if err != nil {
		return Result{}, err
	}
	if ob == nil {
		return Result{}, w.groups.CheckCreated(req.ID)
	}
	defer w.objects.release(ob, ioShared)
	if ob.hasApplied(req.Replay) {
		return Result{}, nil
	}
	if err := w.preserver.BeforeWrite(e, ob, req.Runs); err != nil {
		return Result{}, err
	}
	defer w.preserver.After()
	span := extent.Extent{Start: req.Runs[0].Start, End: req.Runs[len(req.Runs)-1].End}
	lock, err := w.begin(ctx, e, ob, span, extent.EOF)
	if err != nil {
		return Result{}, err
	}
	writeErr := w.writeRuns(ctx, e, ob, req)

	ob.mu.Lock()
	defer ob.mu.Unlock()
	w.accounting.adoptLocked(ob, req.Owner)
	ob.rec.noteAuthor(req.ByHealer, ob.dataVersionLocked())
	fileSize, hostBlocks, statErr := ob.file.Stat() // Under ob.mu, so that no older count replaces a newer one.
	if statErr == nil {
		w.accounting.recountLocked(ob, fileSize, hostBlocks)
	}
	if writeErr != nil { // It may have left bytes in the file, so it still needs a commit.
		if statErr == nil && fileSize > ob.size.Load() {
			ob.tooLong.Store(true)
		}
		w.endLocked(ob, lock, 0)
		return Result{}, writeErr
	}
	ob.rec.touch(req.Mtime)
	transno := w.endLocked(ob, lock, req.Replay)
	if statErr != nil {
		return Result{Transno: transno}, fmt.Errorf("ost: stat of object %v: %w", ob.id, statErr)
	}
	w.committer.noteWritten(len(req.Data))
	return Result{Transno: transno, Attr: w.objects.attrLocked(ob)}, nil
}

// begin locks the range of a change, and returns when the file may be changed there. floor is the size that the change
// truncates to, or extent.EOF. Unless begin fails, endLocked must follow.
// Precondition: ob is loaded and ob.io is held.
func (w *Writer) begin(ctx context.Context, e *env.Env, ob *Object, ext extent.Extent, floor uint64) (rangeLock, error) {
	lock := w.locks.lock(ob, rangeLock{ext: ext, changes: true, floor: floor})
	if err := w.digests.beforeChange(e, ob, ext.Start); err != nil {
		w.locks.unlock(ob, lock)
		return rangeLock{}, err
	}
	if err := w.intents.await(ctx, ob, lock); err != nil {
		w.locks.unlock(ob, lock)
		return rangeLock{}, fmt.Errorf("ost: marking object %v hot: %w", ob.id, err)
	}
	ob.changing.Add(1)
	return lock, nil
}

// endLocked gives a change that is in the file its transno, and unlocks its range. It returns the transno that the client
// is told, which is replay unless that is 0.
func (w *Writer) endLocked(ob *Object, lock rangeLock, replay uint64) uint64 {
	w.active.addLocked(ob) // Before the transno is taken: a commit that covers it must find the object.
	ob.transno = w.transnos.Next()
	ob.version = cmp.Or(replay, ob.transno)
	w.intents.noteChangeLocked(ob, lock)
	w.locks.unlockLocked(ob, lock)
	ob.changing.Add(-1)
	return ob.version
}

func (w *Writer) writeRuns(ctx context.Context, e *env.Env, ob *Object, req *Write) error {
	at := 0 // in req.Data
	for _, run := range req.Runs {
		if run.Empty() {
			continue
		}
		// The caller's checksums are of use if the run's whole blocks are pages of the data.
		var pageSums []uint32
		if first := at + int(blockEnd(run.Start)-run.Start); first%BlockBytes == 0 {
			pageSums = req.PageSums[min(first/BlockBytes, len(req.PageSums)):]
		}
		if err := w.writeRun(ctx, e, ob, req.Data[at:][:run.Len()], run.Start, pageSums); err != nil {
			return fmt.Errorf("ost: write of %d bytes at %d of object %v: %w", run.Len(), run.Start, ob.id, err)
		}
		at += int(run.Len())
	}
	if w.sums.overBound() {
		_, err := w.sums.spill(ob)
		return err
	}
	return nil
}

// writeRun computes the checksums of data, writes it at off, and then sets the checksums. pageSums are the crc32c of its
// whole blocks, as far as they are known.
func (w *Writer) writeRun(ctx context.Context, e *env.Env, ob *Object, data []byte, off uint64, pageSums []uint32) error {
	end := off + uint64(len(data))
	fake, err := w.faults.reach("write")
	if err != nil {
		return err
	}
	if fake {
		return ob.extend(end)
	}
	sc := scratchOf(e)
	sc.entries = sc.entries[:0]
	for at := off; at < end; {
		next := min(end, blockStart(at)+BlockBytes)
		part := data[at-off : next-off]
		var block entry
		switch {
		case len(part) < BlockBytes:
			if block, err = w.patchedEntry(ctx, e, ob, at, part); err != nil {
				return err
			}
		case len(pageSums) > 0:
			block.sum = pageSums[0] ^ crc32c.ZeroPage
			pageSums = pageSums[1:]
		default:
			block.sum = checksumOf(part)
		}
		sc.entries = append(sc.entries, block)
		at = next
	}
	if err := writeFile(ob.file, ob.size.Load(), data, int64(off), w.cacheMiB.Load()); err != nil {
		return errors.Join(err, w.reconcile(e, ob, blockStart(off), sc.entries))
	}
	return w.setEntries(e, ob, blockStart(off), sc.entries, end)
}

// patchedEntry is the entry that a block will have once part, which lies in it, is written at off. The bytes that stay are
// verified first. If they are damaged, the block stays so.
func (w *Writer) patchedEntry(ctx context.Context, e *env.Env, ob *Object, off uint64, part []byte) (entry, error) {
	block := scratchOf(e).block[:]
	start := blockStart(off)
	size := ob.Size()
	from := int(off - start)
	used := int(min(size-min(size, start), BlockBytes)) // bytes of the block that belong to the object
	intact := BlockBytes                                // how many of its first bytes are right
	if replacesAll := from == 0 && len(part) >= used; replacesAll || used == 0 {
		clear(block)
	} else {
		err := w.sums.verify(e, ob, verification{from: ob.file, buf: block, off: start})
		if IsDamage(err) {
			intact, err = w.prepareDamaged(ctx, e, ob, start, used)
		}
		if err != nil {
			return entry{}, err
		}
	}
	copy(block[from:], part)
	if from <= intact {
		intact = max(intact, from+len(part))
	}
	if intact < used {
		return lostEntry(block[:intact]), nil
	}
	return entry{sum: checksumOf(block)}, nil
}

// prepareDamaged readies the damaged block at start for a partial write, and returns how many of its first bytes are
// right. verify has just read it into e's scratch. used bytes of it belong to the object.
func (w *Writer) prepareDamaged(ctx context.Context, e *env.Env, ob *Object, start uint64, used int) (int, error) {
	sc := scratchOf(e)
	i := blockAt(start)
	s, err := w.sums.segment(e, ob, start/segmentBytes)
	if err != nil {
		return 0, err
	}
	intact := s.blocks[i].rewritten(sc.block[:])
	if !s.blocks[i].damaged() {
		s.blocks[i] = entry{state: lost}
		if err := w.sums.replace(e, ob, blockExtent(start), s); err != nil {
			return 0, err
		}
	}
	// The damage is on disk before the block changes. Otherwise recovery would give the damaged bytes a checksum.
	if err := w.dev.WaitCommitted(ctx, w.dev.Last()); err != nil {
		return 0, err
	}
	if sc.reading[i].fault == unreadable { // The host would have to read it to change a part of it.
		return 0, ob.file.WriteAt(sc.block[:used], int64(start))
	}
	return intact, nil
}

// setEntries sets the entries of the blocks from off on, whose bytes are in the file, and makes the object at least end
// bytes long.
func (w *Writer) setEntries(e *env.Env, ob *Object, off uint64, list []entry, end uint64) error {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	synced := false
	for len(list) > 0 {
		s, err := w.sums.dirtyLocked(e, ob, off/segmentBytes)
		if err != nil {
			return err
		}
		part := s.blocks[blockAt(off):]
		part = part[:min(len(part), len(list))]
		if !synced && slices.ContainsFunc(part, entry.damaged) {
			// The new bytes are flushed before a block stops being damaged. Otherwise a crash could bring the damaged bytes
			// back into a write-pending block.
			ob.mu.Unlock()
			err := w.committer.syncFile(ob)
			ob.mu.Lock()
			if err != nil {
				return err
			}
			synced = true
			continue // A commit may have freed s meanwhile.
		}
		copy(part, list)
		list = list[len(part):]
		off += uint64(len(part)) * BlockBytes
	}
	ob.size.Store(max(ob.size.Load(), int64(end)))
	return nil
}

// reconcile follows a change that has failed. Each block from off on that has its new bytes gets its entry of list. The
// others keep theirs.
func (w *Writer) reconcile(e *env.Env, ob *Object, off uint64, list []entry) error {
	block := scratchOf(e).block[:]
	for i, want := range list {
		at := off + uint64(i)*BlockBytes
		n, err := ob.file.ReadAt(block, int64(at))
		if IsDiskFault(err) {
			continue
		}
		if err != nil || n == 0 {
			return err
		}
		clear(block[n:])
		if want.state == hasChecksum && want.sum == checksumOf(block) {
			if err := w.setEntries(e, ob, at, list[i:i+1], at+uint64(n)); err != nil {
				return err
			}
		}
	}
	return nil
}

// extend makes the object at least end bytes long, with zeros. It stands in for a write that a fail point fakes.
func (ob *Object) extend(end uint64) error {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	fileSize, _, err := ob.file.Stat()
	if err != nil {
		return err
	}
	if uint64(fileSize) < end {
		if err := ob.file.Truncate(int64(end)); err != nil {
			return err
		}
	}
	ob.size.Store(max(ob.size.Load(), int64(end)))
	return nil
}
