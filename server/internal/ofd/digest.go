package ofd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"syscall"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// promptDigestBytes is the largest object that gets its digest as soon as it is idle. That reads all of its checksums, and
// the next commit waits for it. A scrub gives larger objects theirs.
const promptDigestBytes = 4 << 30

// digests keeps a digest of an idle object's checksums with the object's file. A disk that has lost checksums from the
// database may have damaged the data too. The digest tells an intact object, which stays readable, from a damaged one.
//
// Invariant: the OFD has not changed an object's bytes or size since it gave the file its digest.
type digests struct {
	lifetime context.Context
	tables   *tables
	transnos *Transnos
	log      *slog.Logger
}

// digest is an object's note (store.Annotated). Big-endian:
//
//	0  8  size
//	8  4  CRC-32 (IEEE) of the offset (8) and the checksum (4) of each block whose checksum is not 0, in order
type digest struct {
	size uint64
	crc  uint32
}

const digestBytes = 12

func (d digest) encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, d.size)
	return binary.BigEndian.AppendUint32(b, d.crc)
}

// storedDigest returns the digest that a file has. Its size is 0 if there is none.
func storedDigest(file store.Object) digest {
	annotated, ok := file.(store.Annotated)
	if !ok {
		return digest{}
	}
	var b [digestBytes]byte
	if annotated.Note(b[:]) != digestBytes || uint64At(b[:], 0) > MaxObjectBytes {
		return digest{}
	}
	return digest{size: uint64At(b[:], 0), crc: binary.BigEndian.Uint32(b[8:])}
}

// add takes in the next segment that is not all zeros. sumOf gives the checksum of its blocks.
func (d *digest) add(e *env.Env, index uint64, sumOf func(block int) uint32) {
	b := scratchOf(e).block[:0]
	ext := segmentExtent(index)
	for off := ext.Start; off < min(ext.End, d.size); off += BlockBytes {
		if sum := sumOf(blockAt(off)); sum != 0 {
			b = binary.BigEndian.AppendUint64(b, off)
			b = binary.BigEndian.AppendUint32(b, sum)
		}
	}
	d.crc = crc32.Update(d.crc, crc32.IEEETable, b)
}

// describes reads a whole file, and reports whether it has this digest.
func (d digest) describes(file store.Object) (bool, error) {
	if fileSize, _, err := file.Stat(); err != nil || uint64(fileSize) < d.size {
		return false, err
	}
	found := digest{size: d.size}
	e := env.New()
	buf := make([]byte, min(segmentBytes, blockEnd(d.size)))
	r := &scratchOf(e).reading
	for off := uint64(0); off < d.size; off += segmentBytes {
		at, err := file.SeekData(int64(off))
		if errors.Is(err, store.ErrNotFound) {
			break
		}
		if err == nil {
			off = segmentStart(uint64(at))
		}
		if err := r.read(file, buf, off, d.size); err != nil {
			return false, err
		}
		for _, block := range r[:len(buf)/BlockBytes] {
			if block.fault == unreadable { // The disk may read it later.
				return false, syscall.EIO
			}
		}
		found.add(e, off/segmentBytes, func(i int) uint32 { return r[i].sum })
	}
	return found == d, nil
}

// put gives an object's file its digest, if it has none, nobody has locked a range of it, all of its changes are on disk,
// and all of its checksums are known.
// Precondition: ob is loaded and ob.io is held.
func (s *digests) put(e *env.Env, ob *Object) {
	file, ok := ob.file.(store.Annotated)
	if !ok || !ob.digestMu.TryLock() {
		return
	}
	defer ob.digestMu.Unlock()
	if !ob.noDigest.Load() && storedDigest(ob.file).size > 0 {
		return
	}
	ob.mu.Lock()
	b := ob.basisLocked()
	idle := ob.transno <= s.transnos.Committed() && (ob.pending == nil || len(ob.pending.locked) == 0)
	if idle {
		ob.noDigest.Store(false) // Under ob.mu: a change that locks its range from now on waits for digestMu.
	}
	ob.mu.Unlock()
	if !idle || b.size == 0 {
		return
	}
	if d, known := s.fromTable(e, b); known {
		file.SetNote(d.encode())
	}
}

// fromTable computes an object's digest from the stored checksums. known is false if that of a block is missing.
func (s *digests) fromTable(e *env.Env, b basis) (d digest, known bool) {
	d.size = b.size
	known = b.checksummed && b.lost.Empty()
	from := segmentKey(e, b.id, 0)
	to := segmentKey(e, b.id, (b.size-1)/segmentBytes+1)
	seg := &scratchOf(e).segment
	for from != nil && known { // In steps, because a scan keeps a transaction of the database open.
		var next []byte
		count := 0
		err := s.tables.dev.Scan(lookupEnv(e), TableSums, from, to, func(k, v []byte) bool {
			count++
			if count > segmentBatch {
				next = bytes.Clone(k)
				return false
			}
			index, ok := segmentIndex(k)
			if !ok || seg.parse(v) != nil {
				known = false
				return false
			}
			d.add(e, index, func(i int) uint32 {
				block := seg.blocks[i]
				if block.state != hasChecksum && block.state != bad {
					known = false
				}
				return block.sum
			})
			return known
		})
		if err != nil {
			return d, false
		}
		from = next
	}
	return d, known
}

// check compares an object's file with a digest. After a mismatch the whole object is its lost extent, so that all blocks
// without a stored checksum are lost.
func (s *digests) check(ob *Object, d digest) (mismatch bool, err error) {
	if intact, err := d.describes(ob.file); intact || err != nil {
		return false, err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	s.log.Error("an object has lost checksums, and its file is damaged too: the blocks that cannot be verified give EIO",
		"object", ob.id.String(), "fid", ob.rec.owner.String())
	ob.rec.lost = extent.Extent{End: ob.rec.size}
	ob.rec.unverifiable = true
	return true, nil
}

// removal says whether a digest is checked before it is removed. That reads the whole file.
type removal bool

const (
	unchecked  removal = false
	checkFirst removal = true
)

// remove removes an object's digest, and waits for the disk if there is one. A mismatch is stored in the object's record.
// During recovery or an offline check it leaves the disk as it is.
// Precondition: ob is loaded, and ob.io is held.
func (s *digests) remove(ob *Object, how removal) error {
	ob.digestMu.Lock()
	defer ob.digestMu.Unlock()
	if file, ok := ob.file.(store.Annotated); ok && !ob.noDigest.Load() && ob.Size() > 0 {
		if err := s.removeFrom(file, ob, how); err != nil {
			return fmt.Errorf("ost: digest of object %v: %w", ob.id, err)
		}
	}
	ob.noDigest.Store(true)
	return nil
}

func (s *digests) removeFrom(file store.Annotated, ob *Object, how removal) (err error) {
	mismatch := false
	if d := storedDigest(ob.file); how == checkFirst && d.size > 0 {
		if mismatch, err = s.check(ob, d); err != nil {
			return err
		}
	}
	if !s.transnos.started {
		return nil
	}
	if mismatch { // The record is on disk before the digest goes, or a crash would make the damaged bytes readable.
		n, err := s.tables.editRecord(env.New(), ob, func(*record) {})
		if err != nil {
			return err
		}
		if err := s.tables.dev.WaitCommitted(s.lifetime, n); err != nil {
			return err
		}
	}
	return file.RemoveNote()
}

// checkIfChecksumsLost checks and removes the digest of an object that is known to have lost checksums. It comes before
// whatever skips the file's holes, and before a change.
func (s *digests) checkIfChecksumsLost(ob *Object) error {
	if ob.noDigest.Load() || ob.Size() == 0 {
		return nil
	}
	ob.mu.Lock()
	checksummed := ob.rec.checksummed
	ob.mu.Unlock()
	if checksummed && !s.checksumsDamaged(ob.id) {
		return nil
	}
	return s.remove(ob, checkFirst)
}

// beforeChange removes an object's digest. The change begins at off.
// Precondition: the caller has locked the range of the change.
func (s *digests) beforeChange(e *env.Env, ob *Object, off uint64) error {
	if ob.noDigest.Load() {
		return nil
	}
	if size := ob.Size(); size > 0 { // The change may be the first to meet a damaged record.
		e = lookupEnv(e)
		key := segmentKey(e, ob.id, min(off, size-1)/segmentBytes)
		if _, err := s.tables.dev.Get(e, TableSums, key); errors.Is(err, store.ErrDamaged) {
			return s.remove(ob, checkFirst)
		}
	}
	if err := s.checkIfChecksumsLost(ob); err != nil {
		return err
	}
	return s.remove(ob, unchecked)
}

// checksumsDamaged reports whether the database knows of damage among an object's checksums.
func (s *digests) checksumsDamaged(id fid.ObjectID) bool {
	v, ok := s.tables.dev.(store.Verifier)
	return ok && slices.ContainsFunc(v.Damaged(), func(d store.Damage) bool {
		key := id.AppendKey(nil)
		return d.Table == sumsTableName && (d.Covers(key) || bytes.HasPrefix(d.From, key))
	})
}
