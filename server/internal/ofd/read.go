package ofd

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/internal/base/crc32c"
	"github.com/strakefs/strake/store"
)

// sendMin is the shortest read that is worth a sendfile(2).
const sendMin = 128 << 10

// Reader reads objects, and gives out no bytes that fail their checksum. Its methods take objects that the caller has
// acquired.
type Reader struct {
	files    store.Objects
	objects  *Objects
	transnos *Transnos
	locks    *rangeLocks
	sums     *checksums
	digests  *digests
	damage   *reporter
	buffers  *segmentBuffers
	faults   faults
	cacheMiB *atomic.Int64

	nearEnvs sync.Pool // of *env.Env
}

// Data is the result of a read.
type Data struct {
	Bytes []byte
	// Sum is the crc32c of Bytes, if HasSum is set.
	Sum    uint32
	HasSum bool
}

// Read reads and verifies ext, which is not empty and lies within the object's size. buf has the length of
// WholeBlocks(ext), and the result lies in it. client tells readers apart. Damage gives an error of kind IO.
func (r *Reader) Read(e *env.Env, ob *Object, ext extent.Extent, buf []byte, client uint32) (Data, error) {
	blocks := WholeBlocks(ext)
	skip := int(ext.Start - blocks.Start)
	data := buf[skip:][:ext.Len()]
	if fake, err := r.faults.reach("read"); err != nil || fake {
		clear(data)
		return Data{Bytes: data}, err
	}
	want := int(min(blocks.End, ob.Size()) - blocks.Start)
	n, err := readFile(ob, client, buf[:want], int64(blocks.Start), r.cacheMiB.Load())
	if err != nil && !IsDiskFault(err) {
		return Data{}, fmt.Errorf("ost: read of object %v: %w", ob.id, err)
	}
	if err == nil && n == want {
		clear(buf[want:])
		if r.sums.matches(e, ob, buf, blocks.Start) {
			return Data{Bytes: data, Sum: joinSums(scratchOf(e).sums, buf, skip, len(data)), HasSum: true}, nil
		}
	}

	// A concurrent write can cause a mismatch. A second read with the range locked decides.
	lock := r.locks.lock(ob, rangeLock{ext: blocks})
	defer r.locks.unlock(ob, lock)
	for rest := blocks; !rest.Empty(); {
		part := rest.Intersect(segmentExtent(rest.Start / segmentBytes))
		v := verification{from: ob.file, buf: buf[part.Start-blocks.Start:][:part.Len()], off: part.Start}
		if err := r.sums.verify(e, ob, v); err != nil {
			return Data{}, err
		}
		rest.Start = part.End
	}
	return Data{Bytes: data}, nil
}

// joinSums is the crc32c of n bytes of buf from skip on, given that of each block of buf.
func joinSums(sums []uint32, buf []byte, skip, n int) (sum uint32) {
	end := skip + n
	for at := skip; at < end; {
		next := min(end, at-at%BlockBytes+BlockBytes)
		if next-at == BlockBytes {
			sum = crc32c.JoinPage(sum, sums[at/BlockBytes])
		} else {
			sum = crc32c.Update(sum, buf[at:next])
		}
		at = next
	}
	return sum
}

// OpenToSend opens an object's file, so that ext can go from the host's page cache to a socket without being read. sum is
// the crc32c that the bytes must have by their stored checksums: the receiver verifies them, and retries with Read after a
// mismatch. The caller closes the file. It is nil if the bytes have to be read.
func (r *Reader) OpenToSend(e *env.Env, ob *Object, ext extent.Extent) (file store.Sender, sum uint32) {
	if ext.Len() < sendMin || ext != WholeBlocks(ext) || r.faults.points.Armed() {
		return nil, 0
	}
	ob.mu.Lock()
	recent := ob.transno != 0 || ob.rec.upTo > r.transnos.start
	ob.mu.Unlock()
	// What was written before this start is likely to come from the disk, and the whole connection would wait for that.
	if _, can := ob.file.(store.Sender); !can || !recent {
		return nil, 0
	}
	if fileSize, _, err := ob.file.Stat(); err != nil || uint64(fileSize) < ext.End {
		return nil, 0
	}
	span := segmentsOf(ext)
	for index := span.first; index <= span.last; index++ {
		s, err := r.sums.segment(e, ob, index)
		if err != nil {
			return nil, 0
		}
		for _, block := range s.entries(ext.Intersect(segmentExtent(index))) {
			if block.state != hasChecksum {
				return nil, 0
			}
			sum = crc32c.JoinPage(sum, block.sum^crc32c.ZeroPage)
		}
	}
	own, err := r.files.Open(ob.id) // The bytes leave after the object is released, when ob.file may be closed.
	if err != nil {
		return nil, 0 // Read says why.
	}
	return own.(store.Sender), sum
}

// Seek is SEEK_DATA, or SEEK_HOLE with hole. It returns store.ErrNotFound behind the end. What the host calls a hole must
// be zeros by its checksums too.
func (r *Reader) Seek(e *env.Env, ob *Object, off uint64, hole bool) (uint64, error) {
	lock := r.locks.lock(ob, rangeLock{ext: extent.Extent{Start: off, End: extent.EOF}})
	defer r.locks.unlock(ob, lock)
	size := ob.Size()
	if off >= size {
		return 0, store.ErrNotFound
	}
	if err := r.digests.checkIfChecksumsLost(ob); err != nil {
		return 0, err
	}
	seek := ob.file.SeekData
	if hole {
		seek = ob.file.SeekHole
	}
	found, err := seek(int64(off))
	at := min(uint64(found), size)
	if errors.Is(err, store.ErrNotFound) {
		at = size
	} else if err != nil {
		return 0, fmt.Errorf("ost: seek in object %v: %w", ob.id, err)
	}
	zeros := extent.Extent{Start: off, End: at} // what the result says is a hole
	if hole {
		zeros = extent.Extent{Start: at, End: min(at+1, size)}
	}
	if at > off || hole {
		if err := r.damage.checkLength(ob, zeros.End); err != nil {
			return 0, err
		}
	}
	if err := r.sums.verifyHole(e, ob, zeros); err != nil {
		return 0, err
	}
	if !hole && at == size {
		return 0, store.ErrNotFound
	}
	return at, nil
}

// Advise reads bytes of an acquired object into the host's page cache, or with drop evicts them. It does nothing on a
// device without a cache.
func (ob *Object) Advise(drop bool, off, length uint64) error {
	adviser, ok := ob.file.(store.Adviser)
	if !ok {
		return nil
	}
	if err := adviser.Advise(drop, int64(off), int64(length)); err != nil {
		return fmt.Errorf("ost: object %v: %w", ob.id, err)
	}
	return nil
}
