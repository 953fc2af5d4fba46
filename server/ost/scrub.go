package ost

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/huge"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// Scrub is the OST as its scrubber sees it.
func (o *OST) Scrub() scrub.Target { return &o.source }

// ScrubTable is the table of scrub.Spec.
func (o *OST) ScrubTable() store.Table { return tableScrub }

// stepBytes is how much one call of Verify reads.
const stepBytes = 4 << 20

// source implements scrub.Target. A pass reads the objects that have a record in the order of their ids. Those of the table unsummed come
// before all others, wherever the cursor is.
type source struct {
	o *OST

	mu sync.Mutex
	// urgent is where it is in the first object of the table unsummed; guarded by mu
	urgent place
	// begun is the object that the pass has read from its start in this run of the OST; guarded by mu
	begun fid.ObjectID
}

// place is the first byte that has not been read. As a cursor it is the object's key and the offset (8, big-endian).
type place struct {
	id  fid.ObjectID
	off uint64
}

func (p place) cursor() []byte { return binary.BigEndian.AppendUint64(p.id.AppendKey(nil), p.off) }

// placeOf decodes a cursor. What is none is the start of a pass.
func placeOf(cursor []byte) place {
	id, err := fid.ObjectFromKey(cursor)
	if err != nil || len(cursor) != fid.ObjectKeySize+8 {
		return place{}
	}
	return place{id: id, off: blockStart(min(number(cursor, fid.ObjectKeySize), MaxObjectBytes))}
}

// Ledger implements scrub.Target.
func (s *source) Ledger() *scrub.Ledger { return s.o.ledger }

// VerifyBytes implements scrub.Source.
func (s *source) VerifyBytes() (n int64) {
	_ = store.ScanReadable(s.o.o.Device, env.New(), store.Range{Table: tableUsage, From: []byte("u"), To: []byte("v")}, func(_, v []byte) bool {
		n += int64(number(v, 0))*sectorBytes + int64(number(v, 8))*blockBytes
		return true
	}, func(*store.Damage) bool { return true })
	return n
}

// Urgent reports whether there are blocks without sums that a pass would give them: after a crash, or from an older format.
func (s *source) Urgent() (found bool) {
	_ = store.ScanReadable(s.o.o.Device, env.New(), store.Range{Table: tableUnsummed}, func(_, _ []byte) bool { found = true; return false },
		func(*store.Damage) bool { return true })
	return found
}

// listUnsummed enters an object into the table unsummed. The id 0 stands for all that an older format has left, until a pass ends.
func (o *OST) listUnsummed(e *env.Env, id fid.ObjectID) error {
	tx := o.o.Device.Begin(e)
	tx.Put(tableUnsummed, objectKey(e, id), hotValue)
	_, err := target.Publish(o.o.Device, tx)
	return err
}

// firstObject finds the first object from id on that has a key in a table. With inDamage, each id of a damaged range counts.
func (o *OST) firstObject(t store.Table, from fid.ObjectID, inDamage bool) (id fid.ObjectID, ok bool, err error) {
	start := from.AppendKey(nil)
	err = store.ScanReadable(o.o.Device, env.New(), store.Range{Table: t, From: start}, func(k, _ []byte) bool {
		if next, bad := fid.ObjectFromKey(k); bad == nil && len(k) == fid.ObjectKeySize && (!ok || bytes.Compare(k, id.AppendKey(nil)) < 0) {
			id, ok = next, true
		}
		return !ok
	}, func(d *store.Damage) bool {
		if !inDamage || ok {
			return !ok
		}
		key := start
		if bytes.Compare(d.From, start) > 0 {
			key = append(bytes.Clone(d.From), make([]byte, fid.ObjectKeySize)...)
		}
		next, _ := fid.ObjectFromKey(key[:fid.ObjectKeySize])
		if bytes.Compare(next.AppendKey(nil), d.From) < 0 {
			next.ID++
		}
		id, ok = next, d.Covers(next.AppendKey(nil)) && next.ID <= o.group(next.Group).last.Load()
		return !ok
	})
	return id, ok, err
}

// Verify implements scrub.Source.
func (s *source) Verify(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.o.newStep()
	defer st.end()
	at := placeOf(cursor)
	if err := s.verifyUrgent(ctx, st); err != nil {
		return nil, st.read, err
	}
	for st.read < stepBytes {
		if at.off == 0 {
			id, ok, err := s.o.firstObject(tableObjects, at.id, true)
			if err != nil {
				return nil, st.read, err
			}
			if !ok {
				return nil, st.read, s.passEnded(st.e)
			}
			at.id, s.begun = id, id
		}
		done, err := st.object(ctx, &at, s.begun == at.id)
		if err != nil {
			return nil, st.read, err
		}
		if done {
			at = place{id: fid.ObjectID{Group: at.id.Group, ID: at.id.ID + 1}}
		}
	}
	return at.cursor(), st.read, nil
}

func (s *source) verifyUrgent(ctx context.Context, st *step) error {
	for st.read < stepBytes {
		id, ok, err := s.o.firstObject(tableUnsummed, fid.ObjectID{ID: 1}, false)
		if err != nil || !ok {
			return err
		}
		if s.urgent.id != id {
			s.urgent = place{id: id}
		}
		done, err := st.object(ctx, &s.urgent, true)
		if done && err == nil {
			s.urgent, err = place{}, s.o.drop(st.e, tableUnsummed, id.AppendKey(nil))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// passEnded notes that the objects of an older format have their sums.
func (s *source) passEnded(e *env.Env) error {
	key := fid.ObjectID{}.AppendKey(nil)
	if _, err := s.o.o.Device.Get(e, tableUnsummed, key); errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return s.o.drop(e, tableUnsummed, key)
}

// step is one call of the scrubber's.
type step struct {
	o    *OST
	e    *env.Env
	buf  *[segmentBytes]byte
	read int64
}

func (o *OST) newStep() *step {
	buf, _ := o.scrubBuffers.Get().(*[segmentBytes]byte)
	if buf == nil {
		buf = (*[segmentBytes]byte)(new(huge.Source).Make(segmentBytes))
	}
	return &step{o: o, e: env.New(), buf: buf}
}

func (st *step) end() { st.o.scrubBuffers.Put(st.buf) }

// visit calls fn with an object acquired, if it is there. The object does not stay in the cache for that.
func (st *step) visit(id fid.ObjectID, fn func(ob *object, from readerAt) error) error {
	o := st.o
	st.e.Reset()
	cached := o.cache.look(id) != nil
	ob := o.lockObject(id, ioShared)
	defer func() {
		ob.io.RUnlock()
		o.cache.putBack(ob, cached)
	}()
	there, err := o.load(st.e, ob)
	if there {
		if err := o.refuseOutdated(ob); err != nil {
			return err
		}
		from := pastCache(ob.h)
		defer from.close()
		if from.unlinked { // Its bytes will go when the OST closes it.
			ob.mu.Lock()
			defer ob.mu.Unlock()
			return o.reportLocked(ob, scrub.KindMissing, 0, "the object's file was removed while the OST had it open")
		}
		err = fn(ob, from)
	}
	if diskFault(err) && o.Err() == nil {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		return o.reportLocked(ob, scrub.KindChecksum, 0, "the disk cannot read the object's file")
	}
	return err
}

// object reads the next segment of an object, moves at behind it, and reports whether that was the last. whole says that all before at was
// read in this run of the OST.
func (st *step) object(ctx context.Context, at *place, whole bool) (done bool, err error) {
	full := st.o.o.Device.Throttle(ctx, false)
	if full != nil && !errors.Is(full, store.ErrNoSpace) {
		return false, full
	}
	done = true
	if at.off == 0 {
		st.read += blockBytes
	}
	err = st.visit(at.id, func(ob *object, from readerAt) error {
		if err := st.o.checkIfUnsummed(ob); err != nil {
			return err
		}
		ob.mu.Lock()
		b, unsure := ob.basisLocked(), ob.rec.unsure && ob.h == (noFile{})
		ob.mu.Unlock()
		if unsure {
			return nil
		}
		if !b.summed && !whole { // An absent record will mean zeros, so no segment may be left out.
			at.off, done = 0, false
			return nil
		}
		index, ok, err := st.o.nextToVerify(st.e, ob, extent.Extent{Start: at.off, End: b.size})
		if ok && err == nil {
			if !b.summed && full != nil { // New sums would use up the reserve, and a destroy needs a commit.
				return fmt.Errorf("ost: no room for the checksums of object %v: %w", ob.id, full)
			}
			err = st.segment(ob, from, index)
		}
		if err != nil && !isDamage(err) {
			return err
		}
		if ok {
			at.off = (index + 1) * segmentBytes
			done = at.off >= b.size
		}
		if done {
			if err := st.finish(ob); err != nil {
				return err
			}
			st.o.putDigest(st.e, ob)
		}
		return nil
	})
	if isDamage(err) {
		err = nil
	}
	return done, err
}

// nextToVerify finds the first segment of ext that a scrub or a check reads. Of a run of lost segments without records that is only the first:
// in a sparse file the run may have terabytes.
func (o *OST) nextToVerify(e *env.Env, ob *object, ext extent.Extent) (index uint64, ok bool, err error) {
	index, ok, err = o.nextSegment(e, ob, ext, true)
	lost := ob.lostExtent()
	gap := lost.Intersect(ext)
	first := gap.Start / segmentBytes
	if err != nil || gap.Empty() || ok && index <= first {
		return index, ok, err
	}
	if first > lost.Start/segmentBytes {
		if before, err := o.recordedSegments(e, ob, segmentExtent(first-1), 1); err != nil || len(before) == 0 {
			return index, ok, err
		}
	}
	return first, true, nil
}

// segment judges one segment by what is on the disk.
func (st *step) segment(ob *object, from readerAt, index uint64) error {
	o, ext := st.o, segmentExtent(index)
	defer o.letGo(ob, o.hold(ob, claim{ext: ext}))
	ext.End = min(ext.End, blockEnd(uint64(ob.size.Load())))
	if ext.Empty() {
		return nil
	}
	st.read += int64(ext.Len())
	return o.judge(st.e, ob, judgement{from: from, buf: st.buf[:ext.Len()], off: ext.Start, scrub: true})
}

// finish follows the last segment of an object: it checks the file's length, and notes that every segment with data has its record.
func (st *step) finish(ob *object) error {
	o := st.o
	if err := o.checkLength(ob, uint64(ob.size.Load())); err != nil {
		return err
	}
	defer o.letGo(ob, o.hold(ob, claim{}))
	ob.mu.Lock()
	save := !ob.rec.summed || ob.unreadable && ob.size.Load() > 0
	ob.rec.summed = true
	ob.mu.Unlock()
	if !save {
		return nil
	}
	_, err := o.spill(ob)
	return err
}

// Recheck implements scrub.Target.
func (s *source) Recheck(ctx context.Context, entry scrub.Entry) (damaged bool, err error) {
	st := s.o.newStep()
	defer st.end()
	if entry.File.IsZero() && st.relist(entry) {
		return false, nil
	}
	if entry.Kind == scrub.KindMissing || entry.Kind == scrub.KindShort {
		if err := st.findFileAgain(entry.Object); err != nil {
			return true, err
		}
	}
	err = st.visit(entry.Object, func(ob *object, from readerAt) (err error) {
		if entry.Kind == scrub.KindRecord {
			damaged, err = st.recordDamaged(ob, entry.Offset)
			return err
		}
		damaged = ob.h == (noFile{})
		return st.anyDamage(ctx, ob, from, entry.Offset)
	})
	if isDamage(err) {
		return true, nil
	}
	return damaged || err != nil, err
}

// relist enters damage again under the object's file, if a repair has told meanwhile which that is.
func (st *step) relist(entry scrub.Entry) bool {
	_ = st.visit(entry.Object, func(ob *object, _ readerAt) error { // The recheck that follows meets the same error.
		ob.mu.Lock()
		defer ob.mu.Unlock()
		if entry.File = ob.rec.owner; !entry.File.IsZero() {
			st.o.ledger.Report(entry)
		}
		return nil
	})
	return !entry.File.IsZero()
}

// findFileAgain takes up the file of an object that had none, if somebody has put it back.
func (st *step) findFileAgain(id fid.ObjectID) error {
	o := st.o
	if o.cache.look(id) == nil {
		return nil
	}
	ob, err := o.acquireAny(st.e, id, ioExclusive)
	if ob == nil {
		return err
	}
	defer o.release(ob, ioExclusive)
	return o.reopen(ob)
}

// recordDamaged reports whether an object's record, or that of its sums at off, cannot be read.
func (st *step) recordDamaged(ob *object, off uint64) (bool, error) {
	s, err := st.o.segmentOf(st.e, ob, off/segmentBytes)
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return ob.unreadable || s.unreadable, err
}

// anyDamage returns a damageError if an object is short, or damaged in the segment at off or in one that has blocks which are not summed. Damage
// that was found has left such blocks.
func (st *step) anyDamage(ctx context.Context, ob *object, from readerAt, off uint64) error {
	size := uint64(ob.size.Load())
	if err := cmp.Or(st.o.checkLength(ob, size), ctx.Err()); err != nil {
		return err
	}
	if err := st.segment(ob, from, min(off, MaxObjectBytes)/segmentBytes); err != nil {
		return err
	}
	for rest := (extent.Extent{End: size}); ; {
		list, err := st.o.segmentsIn(st.e, ob, rest, segmentBatch)
		if err = cmp.Or(err, ctx.Err()); err != nil || len(list) == 0 {
			return err
		}
		for _, index := range list {
			s, err := st.o.segmentOf(st.e, ob, index)
			if err == nil && slices.ContainsFunc(s.blocks[:], func(n entry) bool { return n.state != summed }) {
				err = st.segment(ob, from, index)
			}
			if err != nil {
				return err
			}
			rest.Start = (index + 1) * segmentBytes
		}
	}
}

// diskReader reads an object from the disk, whatever the host's page cache has, where the host allows that.
type diskReader struct {
	store.Object
	direct   *os.File
	unlinked bool // the file has no name any more
}

func pastCache(h store.Object) diskReader {
	r := diskReader{Object: h}
	if opener, ok := h.(store.Opener); ok {
		if f, err := opener.OpenFile(); err == nil {
			var st unix.Stat_t
			r.unlinked = unix.Fstat(int(f.Fd()), &st) == nil && st.Nlink == 0
			r.direct, _ = os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), os.O_RDONLY|unix.O_DIRECT, 0)
			f.Close() //nolint:errcheck // It was not used.
		}
	}
	return r
}

// ReadAt needs b, its length and off aligned to 4 KiB to pass the cache.
func (r diskReader) ReadAt(b []byte, off int64) (int, error) {
	if r.direct != nil {
		if n, err := unix.Pread(int(r.direct.Fd()), b, off); err == nil || diskFault(err) {
			return max(n, 0), err
		}
	}
	return r.Object.ReadAt(b, off)
}

func (r diskReader) close() {
	if r.direct != nil {
		r.direct.Close() //nolint:errcheck // It was only read.
	}
}
