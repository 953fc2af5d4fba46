package ost

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// This file keeps a digest of an idle object's checksums with the object's file. A disk that has lost checksums from the database may have damaged
// the data too. The digest tells an intact object, which stays readable, from a damaged one.
//
// Invariant: the OST has not changed a file since it gave the file its digest.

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

// putDigest gives an object's file its digest, if it has none, all of its changes are on disk, and all of its checksums are known.
// Precondition: ob is loaded, ob.io is held, and no range of ob.
func (o *OST) putDigest(e *env.Env, ob *object) {
	file, ok := ob.h.(store.Annotated)
	if !ok || storedDigest(ob.h).size > 0 {
		return
	}
	defer o.letGo(ob, o.hold(ob, claim{ext: extent.Extent{End: extent.EOF}}))
	ob.mu.Lock()
	b, flushed := ob.basisLocked(), ob.seq <= o.committed.Load()
	ob.mu.Unlock()
	if !flushed || !b.summed || b.size == 0 || !b.lost.Empty() {
		return
	}
	if d, known := o.digestOfSums(e, ob, b); known {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		ob.digestSpent = false
		file.SetNote(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, d.size), d.crc))
	}
}

// digestOfSums computes an object's digest from the tables. known is false if they lack a checksum, or have one that was damaged.
func (o *OST) digestOfSums(e *env.Env, ob *object, b basis) (d digest, known bool) {
	d.size, known = b.size, true
	keys := store.Range{Table: tableSums, From: segmentKey(e, ob.id, 0), To: segmentKey(e, ob.id, (b.size-1)/segmentBytes+1)}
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

// removeDigestLocked comes before a change of an object's file, and waits for the disk if the file has a digest.
func (ob *object) removeDigestLocked() error {
	if file, ok := ob.h.(store.Annotated); ok && !ob.digestSpent && ob.size.Load() > 0 {
		if err := file.RemoveNote(); err != nil {
			return fmt.Errorf("ost: digest of object %v: %w", ob.id, err)
		}
	}
	ob.digestSpent = true
	return nil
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
		found.add(e, off/segmentBytes, func(i int) uint32 { return r[i].sum })
	}
	return found == d, nil
}

// checkDigestLocked holds an object's file against its digest, if it has one. After a mismatch the whole object is its lost extent, so that
// all blocks without a stored checksum are lost.
func (o *OST) checkDigestLocked(ob *object) (mismatch bool, err error) {
	d := storedDigest(ob.h)
	if d.size == 0 {
		return false, nil
	}
	if intact, err := d.describes(ob.h); intact || err != nil {
		return false, err
	}
	o.o.Log.Error("an object has lost checksums, and its file is damaged too: the blocks that cannot be verified give EIO",
		"target", o.o.Name, "object", ob.id.String(), "fid", ob.rec.owner.String())
	ob.rec.size, ob.rec.lost, ob.rec.unverifiable = d.size, extent.Extent{End: d.size}, true
	ob.size.Store(int64(d.size))
	return true, nil
}

// spendDigest comes before blocks without checksums are used. It checks the digest once: a serving OST stores a mismatch in the object's
// record, and removes a digest that matches. Other requests for the object wait while its file is read.
func (o *OST) spendDigest(ob *object) error {
	var mismatch bool
	var err error
	ob.mu.Lock()
	if !ob.digestSpent && !ob.rec.lost.Contains(extent.Extent{End: uint64(ob.size.Load())}) {
		mismatch, err = o.checkDigestLocked(ob)
		if err == nil && o.t == nil { // A check changes nothing, and a start saves the record itself.
			mismatch, ob.digestSpent = false, true
		} else if err == nil && !mismatch {
			err = ob.removeDigestLocked()
		}
	}
	ob.mu.Unlock()
	if !mismatch {
		return err
	}
	o.pubMu.Lock()
	defer o.pubMu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	o.pubEnv.Reset()
	tx := o.o.Device.Begin(o.pubEnv)
	ob.saveLocked(tx, o.pubEnv)
	_, err = target.Publish(o.o.Device, tx)
	return err
}

// beforeChange removes an object's digest. If the object may have lost checksums, the digest is used first.
func (o *OST) beforeChange(ob *object) error {
	ob.mu.Lock()
	spent, summed := ob.digestSpent || ob.size.Load() == 0, ob.rec.summed
	ob.digestSpent = spent
	ob.mu.Unlock()
	if spent {
		return nil
	}
	if !summed || o.sumsDamaged(ob.id) {
		if err := o.spendDigest(ob); err != nil {
			return err
		}
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return ob.removeDigestLocked()
}

// sumsDamaged reports whether the database knows of damage among an object's checksums.
func (o *OST) sumsDamaged(id fid.ObjectID) bool {
	v, ok := o.o.Device.(store.Verifier)
	return ok && slices.ContainsFunc(v.Damaged(), func(d store.Damage) bool {
		key := id.AppendKey(nil)
		return d.Table == Specs()[tableSums].Name && (d.Covers(key) || bytes.HasPrefix(d.From, key))
	})
}
