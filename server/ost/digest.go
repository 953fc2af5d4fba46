package ost

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"syscall"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// This file keeps a digest of an idle object's checksums with the object's file. A disk that has lost checksums from the database may have damaged
// the data too. The digest tells an intact object, which stays readable, from a damaged one.
//
// Invariant: the OST has not changed an object's bytes or size since it gave the file its digest.
//
// Lock order: a range of the object, object.digestMu, OST.pubMu.

// promptDigestBytes is the largest object that gets its digest as soon as it is idle. That reads all of its checksums, and the next commit
// waits for it. A scrub gives larger objects theirs.
const promptDigestBytes = 4 << 30

// digest is an object's note (store.Annotated). Big-endian:
//
//	0  8  size
//	8  4  CRC-32 (IEEE) of the offset (8) and the checksum (4) of each block whose checksum is not 0, in order
type digest struct {
	size uint64
	crc  uint32
}

const digestBytes = 12

// add takes in the next segment that is not all zeros. sum gives the checksum of its blocks.
func (d *digest) add(e *env.Env, index uint64, sum func(block int) uint32) {
	b := scratchOf(e).block[:0]
	for i, off := 0, index*segmentBytes; i < segmentBlocks && off < d.size; i, off = i+1, off+blockBytes {
		if s := sum(i); s != 0 {
			b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, off), s)
		}
	}
	d.crc = crc32.Update(d.crc, crc32.IEEETable, b)
}

// storedDigest returns the digest that a file has. Its size is 0 if there is none.
func storedDigest(h store.Object) digest {
	if file, ok := h.(store.Annotated); ok {
		var b [digestBytes]byte
		if file.Note(b[:]) == digestBytes && number(b[:], 0) <= MaxObjectBytes {
			return digest{size: number(b[:], 0), crc: binary.BigEndian.Uint32(b[8:])}
		}
	}
	return digest{}
}

// digestIdle gives digests to objects whose changes have ended. One that fails is left to the next scrub.
func (o *OST) digestIdle(ids []fid.ObjectID) {
	e := env.New()
	for _, id := range ids {
		e.Reset()
		ob := o.cache.get(id)
		if ob.io.TryRLock() { // Else the object is being changed again.
			if there, _ := o.load(e, ob); there && ob.size.Load() <= promptDigestBytes {
				o.putDigest(e, ob)
			}
			ob.io.RUnlock()
		}
		o.cache.put(ob)
	}
}

// digestActive is digestIdle for the objects that are still active when the OST has stopped serving.
func (o *OST) digestActive() {
	o.activeMu.Lock()
	ids := make([]fid.ObjectID, len(o.active))
	for i, ob := range o.active {
		ids[i] = ob.id
	}
	o.activeMu.Unlock()
	o.digestIdle(ids)
}

// putDigest gives an object's file its digest, if it has none, nobody holds a range of it, all of its changes are on disk, and all of its
// checksums are known.
// Precondition: ob is loaded and ob.io is held.
func (o *OST) putDigest(e *env.Env, ob *object) {
	file, ok := ob.h.(store.Annotated)
	if !ok || !ob.digestMu.TryLock() {
		return
	}
	defer ob.digestMu.Unlock()
	if !ob.digestSpent.Load() && storedDigest(ob.h).size > 0 {
		return
	}
	ob.mu.Lock()
	b := ob.basisLocked()
	idle := ob.seq <= o.committed.Load() && (ob.pending == nil || len(ob.pending.held) == 0)
	if idle {
		ob.digestSpent.Store(false) // A change that takes its range from now on waits for digestMu.
	}
	ob.mu.Unlock()
	if !idle || b.size == 0 {
		return
	}
	if d, known := o.digestOfSums(e, b); known {
		file.SetNote(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, d.size), d.crc))
	}
}

// digestOfSums computes an object's digest from the tables. known is false if they lack the checksum of a block.
func (o *OST) digestOfSums(e *env.Env, b basis) (d digest, known bool) {
	d.size, known = b.size, b.summed && b.lost.Empty()
	keys := store.Range{Table: tableSums, From: segmentKey(e, b.id, 0), To: segmentKey(e, b.id, (b.size-1)/segmentBytes+1)}
	s := &scratchOf(e).segment
	for keys.From != nil && known { // In steps, because a scan keeps a transaction of the database open.
		var next []byte
		count := 0
		err := o.o.Device.Scan(scratchOf(e).sumsEnv(), keys.Table, keys.From, keys.To, func(k, v []byte) bool {
			if count++; count > segmentBatch {
				next = append(next, k...)
				return false
			}
			if known = len(k) == segmentKeyBytes && s.parse(v) == nil; known {
				d.add(e, uint64(binary.BigEndian.Uint32(k[fid.ObjectKeySize:])), func(i int) uint32 {
					known = known && (s.blocks[i].state == summed || s.blocks[i].state == bad)
					return s.blocks[i].sum
				})
			}
			return known
		})
		keys.From, known = next, known && err == nil
	}
	return d, known
}

// describes reads a whole file, and reports whether it has this digest.
func (d digest) describes(h store.Object) (bool, error) {
	if has, _, err := h.Stat(); err != nil || uint64(has) < d.size {
		return false, err
	}
	found, e, buf := digest{size: d.size}, env.New(), make([]byte, min(segmentBytes, blockEnd(d.size)))
	r := &scratchOf(e).reading
	for off := uint64(0); off < d.size; off += segmentBytes {
		at, err := h.SeekData(int64(off))
		if errors.Is(err, store.ErrNotFound) {
			break
		} else if err == nil {
			off = uint64(at) &^ (segmentBytes - 1)
		}
		if err := r.read(h, buf, off, d.size); err != nil {
			return false, err
		}
		for _, block := range r[:len(buf)/blockBytes] {
			if block.fault == unreadable { // The disk may read it later.
				return false, syscall.EIO
			}
		}
		found.add(e, off/segmentBytes, func(i int) uint32 { return r[i].sum })
	}
	return found == d, nil
}

// checkDigest holds an object's file against a digest. After a mismatch the whole object is its lost extent, so that all blocks without a
// stored checksum are lost.
func (o *OST) checkDigest(ob *object, d digest) (mismatch bool, err error) {
	if intact, err := d.describes(ob.h); intact || err != nil {
		return false, err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	o.o.Log.Error("an object has lost checksums, and its file is damaged too: the blocks that cannot be verified give EIO",
		"target", o.o.Name, "object", ob.id.String(), "fid", ob.rec.owner.String())
	ob.rec.lost, ob.rec.unverifiable = extent.Extent{End: ob.rec.size}, true
	return true, nil
}

// spendDigest removes an object's digest, and waits for the disk if there is one. With check it first reads the whole file, and stores a mismatch
// in the object's record. An OST that does not serve, in a check or a start, leaves the disk as it is.
// Precondition: ob is loaded, and ob.io is held.
func (o *OST) spendDigest(ob *object, check bool) (err error) {
	ob.digestMu.Lock()
	defer ob.digestMu.Unlock()
	file, ok := ob.h.(store.Annotated)
	if ok && !ob.digestSpent.Load() && ob.size.Load() > 0 {
		mismatch := false
		if d := storedDigest(ob.h); check && d.size > 0 {
			mismatch, err = o.checkDigest(ob, d)
		}
		if mismatch && o.t != nil {
			err = o.commitRecord(ob)
		}
		if err == nil && o.t != nil {
			err = file.RemoveNote()
		}
	}
	if err != nil {
		return fmt.Errorf("ost: digest of object %v: %w", ob.id, err)
	}
	ob.digestSpent.Store(true)
	return nil
}

// commitRecord waits until the record of an object without unflushed changes is on disk.
func (o *OST) commitRecord(ob *object) error {
	e := env.New()
	o.pubMu.Lock()
	ob.mu.Lock()
	tx := o.o.Device.Begin(e)
	ob.saveLocked(tx, e)
	n, err := target.Publish(o.o.Device, tx)
	ob.mu.Unlock()
	o.pubMu.Unlock()
	if err != nil {
		return err
	}
	return o.o.Device.WaitCommitted(o.ctx, n)
}

// checkIfUnsummed checks and spends the digest of an object that is known to have lost checksums. It comes before whatever passes over the
// file's holes, and before a change.
func (o *OST) checkIfUnsummed(ob *object) error {
	if ob.digestSpent.Load() || ob.size.Load() == 0 {
		return nil
	}
	ob.mu.Lock()
	summed := ob.rec.summed
	ob.mu.Unlock()
	if summed && !o.sumsDamaged(ob.id) {
		return nil
	}
	return o.spendDigest(ob, true)
}

// beforeChange removes an object's digest. The change begins at off.
// Precondition: the caller holds the range of the change.
func (o *OST) beforeChange(e *env.Env, ob *object, off uint64) error {
	if ob.digestSpent.Load() {
		return nil
	}
	if size := uint64(ob.size.Load()); size > 0 { // The change may be the first to meet a damaged record.
		e = scratchOf(e).sumsEnv()
		if _, err := o.o.Device.Get(e, tableSums, segmentKey(e, ob.id, min(off, size-1)/segmentBytes)); errors.Is(err, store.ErrDamaged) {
			return o.spendDigest(ob, true)
		}
	}
	if err := o.checkIfUnsummed(ob); err != nil {
		return err
	}
	return o.spendDigest(ob, false)
}

// sumsDamaged reports whether the database knows of damage among an object's checksums.
func (o *OST) sumsDamaged(id fid.ObjectID) bool {
	v, ok := o.o.Device.(store.Verifier)
	return ok && slices.ContainsFunc(v.Damaged(), func(d store.Damage) bool {
		key := id.AppendKey(nil)
		return d.Table == Specs()[tableSums].Name && (d.Covers(key) || bytes.HasPrefix(d.From, key))
	})
}
