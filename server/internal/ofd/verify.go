package ofd

import (
	"fmt"
	"os"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/internal/base/crc32c"
	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// This file verifies bytes against their checksums.

// readerAt reads as store.Object does.
type readerAt interface {
	ReadAt(b []byte, off int64) (int, error)
}

// fault is why a block could not be read.
type fault uint8

const (
	unreadable fault = iota + 1 // the disk gives an error
	absent                      // the file ends too early
)

// reading is what a file holds in some blocks of one segment, by their place in it.
type reading [segmentBlocks]struct {
	sum   uint32
	fault fault
}

// read fills b, which is whole blocks of one segment, from off of an object of size bytes. What is behind that size or
// cannot be read is zeros.
func (r *reading) read(from readerAt, b []byte, off, size uint64) error {
	want := int(min(uint64(len(b)), size-min(size, off)))
	n, err := from.ReadAt(b, int64(off))
	if err != nil && !IsDiskFault(err) {
		return err
	}
	if (err != nil || n < want) && len(b) > BlockBytes { // Block by block, to find out which are at fault.
		for at := 0; at < len(b); at += BlockBytes {
			if err := r.read(from, b[at:at+BlockBytes], off+uint64(at), size); err != nil {
				return err
			}
		}
		return nil
	}
	var why fault
	if err != nil && want > 0 {
		n = 0
		why = unreadable
	} else if n < want {
		why = absent
	}
	clear(b[min(n, want):])
	for at := 0; at < len(b); at += BlockBytes {
		block := &r[blockAt(off+uint64(at))]
		block.sum = checksumOf(b[at:])
		block.fault = why
	}
	return nil
}

// good reports whether block i was read and may be used.
func (r *reading) good(s *segment, i int) bool {
	return r[i].fault == 0 && s.blocks[i].accepts(r[i].sum)
}

// verification says what verify reads from, and into.
type verification struct {
	from readerAt
	// buf is whole blocks of one segment, from off on.
	buf []byte
	off uint64
	// scrub gives a checksum to blocks that have none, and clears bad blocks that match again.
	scrub bool
}

// verify reads blocks and decides whether they are damaged. It reports damage, makes the blocks bad, and returns a
// damageError for the first. It leaves what it has found in the reading of e's scratch.
// Precondition: the caller has locked their range.
func (c *checksums) verify(e *env.Env, ob *Object, v verification) error {
	r := &scratchOf(e).reading
	if err := r.read(v.from, v.buf, v.off, ob.Size()); err != nil {
		return fmt.Errorf("ost: read of object %v: %w", ob.id, err)
	}
	s, err := c.segment(e, ob, v.off/segmentBytes)
	if err != nil {
		return err
	}
	var damage error
	changed := v.scrub && s.unreadable
	ext := extent.Extent{Start: v.off, End: v.off + uint64(len(v.buf))}
	for off := ext.Start; off < ext.End; off += BlockBytes {
		i := blockAt(off)
		block := &s.blocks[i]
		was := *block
		if r.good(s, i) {
			if block.state == noChecksum {
				c.damage.noteUnverified(ob, s, off, r[i].sum)
			}
			if v.scrub {
				*block = entry{sum: r[i].sum}
			}
		} else {
			if damage == nil {
				damage = c.damage.reportBlock(ob, off, r[i].fault)
			}
			if block.state == hasChecksum && r[i].fault != absent {
				block.state = bad
			}
		}
		// A scrub stores the segment even if a block stays without a checksum: afterwards no record would mean zeros.
		if *block != was || (v.scrub && block.state == noChecksum) {
			changed = true
		}
	}
	if changed {
		if err := c.replace(e, ob, ext, s); err != nil {
			return err
		}
	}
	return damage
}

// matches reports whether buf, whole blocks from off on, has the stored checksums, and leaves the crc32c of each block in
// e's scratch. It needs no range lock, so a false result decides nothing.
func (c *checksums) matches(e *env.Env, ob *Object, buf []byte, off uint64) bool {
	sc := scratchOf(e)
	sc.sums = sc.sums[:0]
	var s *segment
	for ; len(buf) > 0; buf, off = buf[BlockBytes:], off+BlockBytes {
		if s == nil || off%segmentBytes == 0 {
			var err error
			if s, err = c.segment(e, ob, off/segmentBytes); err != nil {
				return false
			}
		}
		block := s.blocks[blockAt(off)]
		sum := checksumOf(buf)
		if !block.accepts(sum) {
			return false
		}
		if block.state == noChecksum {
			c.damage.noteUnverified(ob, s, off, sum)
		}
		sc.sums = append(sc.sums, sum^crc32c.ZeroPage)
	}
	return true
}

// verifyHole verifies those blocks of ext, a hole of the file, that are not zeros by their checksums.
// Precondition: the caller has locked the range.
func (c *checksums) verifyHole(e *env.Env, ob *Object, ext extent.Extent) error {
	for !ext.Empty() {
		list, err := c.recordedOrLostSegments(e, ob, ext, 1)
		if err != nil || len(list) == 0 {
			return err
		}
		s, err := c.segment(e, ob, list[0])
		if err != nil {
			return err
		}
		part := WholeBlocks(ext).Intersect(segmentExtent(list[0]))
		if slices.ContainsFunc(s.entries(part), func(n entry) bool { return !n.accepts(0) }) {
			v := verification{from: ob.file, buf: make([]byte, part.Len()), off: part.Start}
			if err := c.verify(e, ob, v); err != nil {
				return err
			}
		}
		ext.Start = part.End
	}
	return nil
}

// nextToVerify finds the first segment of ext that a scrub or a check reads. Of a run of lost segments without records
// that is only the first: in a sparse file the run may have terabytes.
func (c *checksums) nextToVerify(e *env.Env, ob *Object, ext extent.Extent) (index uint64, ok bool, err error) {
	index, ok, err = c.nextSegment(e, ob, ext, true)
	lost := ob.lostExtent()
	gap := lost.Intersect(ext)
	firstLost := gap.Start / segmentBytes
	if err != nil || gap.Empty() || (ok && index <= firstLost) {
		return index, ok, err
	}
	if firstLost > lost.Start/segmentBytes {
		before, err := c.recordedSegments(e, ob, segmentExtent(firstLost-1), 1)
		if err != nil || len(before) == 0 { // The run has begun earlier.
			return index, ok, err
		}
	}
	return firstLost, true, nil
}

// diskReader reads an object from the disk, whatever the host's page cache has, where the host allows that.
type diskReader struct {
	store.Object
	direct   *os.File
	unlinked bool // the file has no name any more
}

func openUncached(file store.Object) diskReader {
	r := diskReader{Object: file}
	opener, ok := file.(store.Opener)
	if !ok {
		return r
	}
	f, err := opener.OpenFile()
	if err != nil {
		return r
	}
	defer f.Close() //nolint:errcheck // It was not written.
	var st unix.Stat_t
	r.unlinked = unix.Fstat(int(f.Fd()), &st) == nil && st.Nlink == 0
	r.direct, _ = os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), os.O_RDONLY|unix.O_DIRECT, 0)
	return r
}

// ReadAt needs b, its length and off aligned to 4 KiB to bypass the cache.
func (r diskReader) ReadAt(b []byte, off int64) (int, error) {
	if r.direct != nil {
		if n, err := unix.Pread(int(r.direct.Fd()), b, off); err == nil || IsDiskFault(err) {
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
