package ost

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// This file holds bytes against their checksums, and records and reports what it finds.

// readerAt reads as store.Object does.
type readerAt interface {
	ReadAt(b []byte, off int64) (int, error)
}

// diskFault reports whether an error says that stored bytes cannot be read.
func diskFault(err error) bool {
	if errors.Is(err, store.ErrStopped) { // The whole disk has failed, which says nothing about these bytes.
		return false
	}
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, syscall.EUCLEAN) || errors.Is(err, syscall.ENODATA)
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

// read fills b, which is whole blocks of one segment, from off of an object of size bytes. What is behind that size or cannot be read is zeros.
func (r *reading) read(from readerAt, b []byte, off, size uint64) error {
	want := int(min(uint64(len(b)), size-min(size, off)))
	n, err := from.ReadAt(b, int64(off))
	if err != nil && !diskFault(err) {
		return err
	}
	if (err != nil || n < want) && len(b) > blockBytes {
		for at := 0; at < len(b); at += blockBytes {
			if err := r.read(from, b[at:at+blockBytes], off+uint64(at), size); err != nil {
				return err
			}
		}
		return nil
	}
	var why fault
	if err != nil && want > 0 {
		n, why = 0, unreadable
	} else if n < want {
		why = absent
	}
	clear(b[min(n, want):])
	for at, i := 0, blockAt(off); at < len(b); at, i = at+blockBytes, i+1 {
		r[i].sum, r[i].fault = sumOf(b[at:]), why
	}
	return nil
}

// good reports whether block i was read and may be used.
func (r *reading) good(s *segment, i int) bool {
	return r[i].fault == 0 && s.blocks[i].accepts(r[i].sum)
}

// damageError is the error for bytes that are damaged or lost. It is of kind status.IO.
type damageError struct {
	target string
	entry  scrub.Entry
}

func (d *damageError) Error() string {
	return fmt.Sprintf("%s: object %v is damaged at byte %d: %s", d.target, d.entry.Object, d.entry.Offset, d.entry.Detail)
}

func (d *damageError) Unwrap() error { return status.IO }

func isDamage(err error) bool {
	_, is := errors.AsType[*damageError](err)
	return is
}

// reportLocked enters damage of an object into the ledger, and returns the error for who has met it.
func (o *OST) reportLocked(ob *object, kind scrub.Kind, off uint64, detail string) error {
	entry := scrub.Entry{Key: scrub.Key{Kind: kind, File: ob.rec.owner, Object: ob.id}, Offset: off, Detail: detail}
	o.ledger.Report(entry)
	return &damageError{target: o.o.Name, entry: entry}
}

// reportBlock is reportLocked for the block at off. All blocks that one loss has cost make one entry.
func (o *OST) reportBlock(ob *object, off uint64, why fault) error {
	o.stats.checksumErrors.Inc()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	switch {
	case why == absent:
		return o.reportShortLocked(ob, off)
	case ob.rec.unverifiable:
		return o.reportLocked(ob, scrub.KindChecksum, off, "the object is damaged, and the checksums that would tell where are lost")
	case ob.rec.lost.Overlaps(extent.Extent{Start: off, End: off + blockBytes}):
		return o.reportLocked(ob, lossKind(ob.rec.lostFile), off, "bytes were lost from the object's file")
	case why == unreadable:
		return o.reportLocked(ob, scrub.KindChecksum, off, "the disk cannot read a block")
	}
	return o.reportLocked(ob, scrub.KindChecksum, off, "a block does not match its checksum")
}

// judgement says what judge reads from, and into.
type judgement struct {
	from readerAt
	// buf is whole blocks of one segment, from off on.
	buf []byte
	off uint64
	// scrub gives unsummed blocks a sum, and clears bad blocks that match again.
	scrub bool
}

// judge reads blocks and decides whether they are damaged. It reports damage and makes the blocks bad, and returns a damageError for the first.
// Precondition: the caller holds their range.
func (o *OST) judge(e *env.Env, ob *object, j judgement) error {
	r := &scratchOf(e).reading
	if err := r.read(j.from, j.buf, j.off, uint64(ob.size.Load())); err != nil {
		return fmt.Errorf("ost: read of object %v: %w", ob.id, err)
	}
	s, err := o.segmentOf(e, ob, j.off/segmentBytes)
	if err != nil {
		return err
	}
	var damage error
	store := j.scrub && s.unreadable
	ext := extent.Extent{Start: j.off, End: j.off + uint64(len(j.buf))}
	for off, i := j.off, blockAt(j.off); off < ext.End; off, i = off+blockBytes, i+1 {
		n, was := &s.blocks[i], s.blocks[i]
		if !r.good(s, i) {
			if damage == nil {
				damage = o.reportBlock(ob, off, r[i].fault)
			}
			if n.state == summed && r[i].fault != absent {
				n.state = bad
			}
		} else if n.state == unsummed {
			o.unverified(ob, s, off, r[i].sum)
		}
		if j.scrub && r.good(s, i) {
			*n = entry{sum: r[i].sum}
		}
		store = store || *n != was || j.scrub && n.state == unsummed
	}
	if store {
		if err := o.replaceEntries(e, ob, ext, s); err != nil {
			return err
		}
	}
	return damage
}

// replaceEntries publishes what s says of the blocks of ext, whose bytes have not changed.
// Precondition: the caller holds their range.
func (o *OST) replaceEntries(e *env.Env, ob *object, ext extent.Extent, s *segment) error {
	ob.mu.Lock()
	dirty, err := o.dirtyLocked(e, ob, ext.Start/segmentBytes)
	if err == nil {
		copy(dirty.entries(ext), s.entries(ext))
	}
	ob.mu.Unlock()
	if err == nil {
		_, err = o.spill(ob)
	}
	return err
}

// unverified counts a block that was read without a sum, and reports it if its sum was lost. Zeros may never have had one.
func (o *OST) unverified(ob *object, s *segment, off uint64, sum uint32) {
	o.stats.unverified.Inc()
	if s.unreadable && sum != 0 {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		_ = o.reportLocked(ob, scrub.KindRecord, off, "checksums of the object are lost: its bytes are read unverified")
	}
}

// judgeRange is judge for buf, whole blocks from off on, in any number of segments. It holds their range meanwhile.
func (o *OST) judgeRange(e *env.Env, ob *object, buf []byte, off uint64) error {
	defer o.letGo(ob, o.hold(ob, claim{ext: extent.Extent{Start: off, End: off + uint64(len(buf))}}))
	for len(buf) > 0 {
		n := min(uint64(len(buf)), segmentBytes-off%segmentBytes)
		if err := o.judge(e, ob, judgement{from: ob.h, buf: buf[:n], off: off}); err != nil {
			return err
		}
		buf, off = buf[n:], off+n
	}
	return nil
}
