package ofd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// stepBytes is how much one call of Scrubber.Verify reads.
const stepBytes = 4 << 20

// Scrubber reads all objects from the disk, step by step, and verifies them. A pass reads those that have a record in the
// order of their ids. Those of TableUnsummed come before all others, wherever the cursor is.
type Scrubber struct {
	tables   *tables
	cache    *Cache
	objects  *Objects
	groups   *Groups
	transnos *Transnos
	locks    *rangeLocks
	sums     *checksums
	digests  *digests
	damage   *reporter
	buffers  *segmentBuffers

	mu     sync.Mutex
	urgent place        // in the first object of TableUnsummed; guarded by mu
	begun  fid.ObjectID // the object that the pass has read from its first byte since this start; guarded by mu
}

// place is the first byte that has not been read. As a cursor it is the object's key and the offset (8, big-endian).
type place struct {
	id  fid.ObjectID
	off uint64
}

func (p place) cursor() []byte { return binary.BigEndian.AppendUint64(p.id.AppendKey(nil), p.off) }

// placeOf decodes a cursor. An invalid one is the start of a pass.
func placeOf(cursor []byte) place {
	if len(cursor) != fid.ObjectKeySize+8 {
		return place{}
	}
	off := min(uint64At(cursor, fid.ObjectKeySize), MaxObjectBytes)
	return place{id: objectAtKey(cursor), off: blockStart(off)}
}

// step is the memory of one call of the scrubber, and what it has read.
type step struct {
	e    *env.Env
	buf  *[segmentBytes]byte
	read int64
}

func (s *Scrubber) newStep() *step { return &step{e: env.New(), buf: s.buffers.get()} }

// VerifyBytes is about how much one pass reads.
func (s *Scrubber) VerifyBytes() (n int64) {
	users := store.Range{Table: TableUsage, From: []byte("u"), To: []byte("v")}
	_ = store.ScanReadable(s.tables.dev, env.New(), users, func(_, v []byte) bool {
		usage := parseUsage(v)
		n += usage.Bytes() + usage.Objects*BlockBytes
		return true
	}, skipDamage)
	return n
}

// Urgent reports whether a pass would give checksums to blocks that have none: after a crash, or from an older format.
func (s *Scrubber) Urgent() (found bool) {
	_ = store.ScanReadable(s.tables.dev, env.New(), store.Range{Table: TableUnsummed}, func(_, _ []byte) bool {
		found = true
		return false
	}, skipDamage)
	return found
}

// Verify reads the next few MiB, and reports the damage there, which is no error. A pass begins with a nil cursor, and is
// complete when next is nil. A cursor stays valid across restarts.
func (s *Scrubber) Verify(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.newStep()
	defer s.buffers.put(st.buf)
	if err := s.verifyUrgentLocked(ctx, st); err != nil {
		return nil, st.read, err
	}
	at := placeOf(cursor)
	for st.read < stepBytes {
		if at.off == 0 {
			id, found, err := s.nextObject(at.id)
			if err != nil {
				return nil, st.read, err
			}
			if !found {
				return nil, st.read, s.endPass(st.e)
			}
			at.id = id
			s.begun = id
		}
		done, err := s.verifyNext(ctx, st, &at, s.begun == at.id)
		if err != nil {
			return nil, st.read, err
		}
		if done {
			at = place{id: fid.ObjectID{Group: at.id.Group, ID: at.id.ID + 1}}
		}
	}
	return at.cursor(), st.read, nil
}

func (s *Scrubber) verifyUrgentLocked(ctx context.Context, st *step) error {
	for st.read < stepBytes {
		id, found, err := s.tables.firstObject(TableUnsummed, fid.ObjectID{ID: 1})
		if err != nil || !found {
			return err
		}
		if s.urgent.id != id {
			s.urgent = place{id: id}
		}
		done, err := s.verifyNext(ctx, st, &s.urgent, true)
		if err != nil {
			return err
		}
		if done {
			s.urgent = place{}
			if err := s.tables.remove(st.e, TableUnsummed, id.AppendKey(nil)); err != nil {
				return err
			}
		}
	}
	return nil
}

// nextObject finds the first object, starting at from, that has a record, or whose record would lie in a damaged range.
func (s *Scrubber) nextObject(from fid.ObjectID) (id fid.ObjectID, found bool, err error) {
	keys := store.Range{Table: TableObjects, From: from.AppendKey(nil)}
	err = store.ScanReadable(s.tables.dev, env.New(), keys, func(k, _ []byte) bool {
		if next, ok := ParseObjectKey(k); ok && (!found || next.Compare(id) < 0) {
			id = next
			found = true
		}
		return !found
	}, func(d *store.Damage) bool {
		if found {
			return false
		}
		id = from
		if bytes.Compare(d.From, keys.From) > 0 {
			id = objectAtKey(d.From)
		}
		if bytes.Compare(id.AppendKey(nil), d.From) < 0 {
			id.ID++
		}
		found = d.Covers(id.AppendKey(nil)) && id.ID <= s.groups.LastID(id.Group)
		return !found
	})
	return id, found, err
}

// endPass notes that the objects of an older format have their checksums.
func (s *Scrubber) endPass(e *env.Env) error {
	key := fid.ObjectID{}.AppendKey(nil)
	if _, err := s.tables.dev.Get(e, TableUnsummed, key); errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return s.tables.remove(e, TableUnsummed, key)
}

// visited is an object that the scrubber has acquired, and its file as the disk has it.
type visited struct {
	ob   *Object
	disk readerAt
}

// visit calls fn with an object acquired, if it exists. The object does not stay in the cache for that.
func (s *Scrubber) visit(st *step, id fid.ObjectID, fn func(visited) error) error {
	st.e.Reset()
	cached := s.cache.peek(id) != nil
	ob := s.objects.lock(id, ioShared)
	defer s.cache.putBack(ob, cached)
	defer ob.io.RUnlock()
	report := func(kind DamageKind, detail string) error {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		return s.damage.reportLocked(ob, kind, 0, detail)
	}
	exists, err := s.objects.load(st.e, ob)
	if exists {
		ob.mu.Lock()
		err = s.damage.refuseOutdatedLocked(ob)
		ob.mu.Unlock()
		if err != nil {
			return err
		}
		disk := openUncached(ob.file)
		defer disk.close()
		if disk.unlinked { // Its bytes will go when the OST closes it.
			return report(DamageMissing, "the object's file was removed while the OST had it open")
		}
		err = fn(visited{ob: ob, disk: disk})
	}
	if IsDiskFault(err) && s.transnos.Err() == nil && s.tables.dev.Err() == nil {
		return report(DamageChecksum, "the disk cannot read the object's file")
	}
	return err
}

// verifyNext verifies the next segment of an object, moves at behind it, and reports whether that was the last. whole says
// that all of the object before at was read since this start.
func (s *Scrubber) verifyNext(ctx context.Context, st *step, at *place, whole bool) (done bool, err error) {
	errFull := s.tables.dev.Throttle(ctx, false)
	if errFull != nil && !errors.Is(errFull, store.ErrNoSpace) {
		return false, errFull
	}
	if at.off == 0 {
		st.read += BlockBytes
	}
	done = true
	err = s.visit(st, at.id, func(v visited) error {
		ob := v.ob
		if err := s.digests.checkIfChecksumsLost(ob); err != nil {
			return err
		}
		ob.mu.Lock()
		b := ob.basisLocked()
		mayBeDestroyed := ob.rec.unsure && !ob.hasFile()
		ob.mu.Unlock()
		if mayBeDestroyed {
			return nil
		}
		if !b.checksummed && !whole { // An absent record will mean zeros, so no segment may be left out.
			at.off = 0
			done = false
			return nil
		}
		index, found, err := s.sums.nextToVerify(st.e, ob, extent.Extent{Start: at.off, End: b.size})
		if found && err == nil {
			if !b.checksummed && errFull != nil { // New checksums would use up the reserve, and a destroy needs a commit.
				return fmt.Errorf("ost: no room for the checksums of object %v: %w", ob.id, errFull)
			}
			err = s.verifySegment(st, v, index)
		}
		if err != nil && !IsDamage(err) {
			return err
		}
		if found {
			at.off = segmentExtent(index).End
			done = at.off >= b.size
		}
		if !done {
			return nil
		}
		if err := s.finishObject(ob); err != nil {
			return err
		}
		s.digests.put(st.e, ob)
		return nil
	})
	if IsDamage(err) {
		return done, nil
	}
	return done, err
}

func (s *Scrubber) verifySegment(st *step, v visited, index uint64) error {
	ext := segmentExtent(index)
	lock := s.locks.lock(v.ob, rangeLock{ext: ext})
	defer s.locks.unlock(v.ob, lock)
	ext.End = min(ext.End, blockEnd(v.ob.Size()))
	if ext.Empty() {
		return nil
	}
	st.read += int64(ext.Len())
	return s.sums.verify(st.e, v.ob, verification{from: v.disk, buf: st.buf[:ext.Len()], off: ext.Start, scrub: true})
}

// finishObject follows the last segment of an object. It checks the file's length, and notes that every segment with data
// has its record.
func (s *Scrubber) finishObject(ob *Object) error {
	if err := s.damage.checkLength(ob, ob.Size()); err != nil {
		return err
	}
	lock := s.locks.lock(ob, rangeLock{}) // It locks no block, but gives the object the pending state that spill needs.
	defer s.locks.unlock(ob, lock)
	ob.mu.Lock()
	changed := !ob.rec.checksummed || (ob.unreadable && ob.Size() > 0)
	ob.rec.checksummed = true
	ob.mu.Unlock()
	if !changed {
		return nil
	}
	_, err := s.sums.spill(ob)
	return err
}

// Recheck reports whether damage that was reported is still there. It reads a few MiB at most while it is.
func (s *Scrubber) Recheck(ctx context.Context, d Damage) (damaged bool, err error) {
	st := s.newStep()
	defer s.buffers.put(st.buf)
	if d.File.IsZero() && s.reportWithOwner(st, d) {
		return false, nil
	}
	if d.Kind == DamageMissing || d.Kind == DamageShort {
		if err := s.findFileAgain(st.e, d.Object); err != nil {
			return true, err
		}
	}
	err = s.visit(st, d.Object, func(v visited) error {
		if d.Kind != DamageRecord {
			damaged = !v.ob.hasFile()
			return s.findDamage(ctx, st, v, d.Offset)
		}
		seg, err := s.sums.segment(st.e, v.ob, d.Offset/segmentBytes)
		v.ob.mu.Lock()
		defer v.ob.mu.Unlock()
		damaged = v.ob.unreadable || seg.unreadable
		return err
	})
	if IsDamage(err) {
		return true, nil
	}
	return damaged || err != nil, err
}

// reportWithOwner reports damage anew under the object's file, if a repair has meanwhile told which that is.
func (s *Scrubber) reportWithOwner(st *step, d Damage) (reported bool) {
	_ = s.visit(st, d.Object, func(v visited) error { // The recheck that follows meets the same error.
		v.ob.mu.Lock()
		defer v.ob.mu.Unlock()
		if reported = !v.ob.rec.owner.IsZero(); reported {
			_ = s.damage.reportLocked(v.ob, d.Kind, d.Offset, d.Detail)
		}
		return nil
	})
	return reported
}

// findFileAgain opens the file of a cached object that had none, if somebody has put it back.
func (s *Scrubber) findFileAgain(e *env.Env, id fid.ObjectID) error {
	if s.cache.peek(id) == nil {
		return nil
	}
	ob, err := s.objects.acquireAny(e, id, ioExclusive)
	if ob == nil {
		return err
	}
	defer s.objects.release(ob, ioExclusive)
	return s.objects.reopen(ob)
}

// findDamage returns a damageError if an object is short, or damaged in the segment at off or in one with blocks that lack
// a good checksum. Damage that was found has left such blocks.
func (s *Scrubber) findDamage(ctx context.Context, st *step, v visited, off uint64) error {
	rest := extent.Extent{End: v.ob.Size()}
	if err := s.damage.checkLength(v.ob, rest.End); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.verifySegment(st, v, min(off, MaxObjectBytes)/segmentBytes); err != nil {
		return err
	}
	for ctx.Err() == nil {
		list, err := s.sums.recordedOrLostSegments(st.e, v.ob, rest, segmentBatch)
		if err != nil || len(list) == 0 {
			return err
		}
		for _, index := range list {
			seg, err := s.sums.segment(st.e, v.ob, index)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(seg.blocks[:], func(n entry) bool { return n.state != hasChecksum }) {
				if err := s.verifySegment(st, v, index); err != nil {
					return err
				}
			}
			rest.Start = segmentExtent(index).End
		}
	}
	return ctx.Err()
}
