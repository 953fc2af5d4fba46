package ofd

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

// DamageKind says what is wrong with an object. Users see these words.
type DamageKind string

// The kinds of damage.
const (
	DamageChecksum DamageKind = "checksum" // bytes fail their checksum, or cannot be read
	DamageShort    DamageKind = "short"    // the file is shorter than its record
	DamageMissing  DamageKind = "missing"  // the file is gone
	DamageRecord   DamageKind = "record"   // the record, or one of checksums, is damaged or lost
	DamageHistory  DamageKind = "snapshot" // bytes that only a snapshot has are damaged or missing
	DamageOutdated DamageKind = "outdated" // the object may have missed writes
)

// Damage is a finding about one object.
type Damage struct {
	Kind   DamageKind
	Object fid.ObjectID
	// File is zero if the object's owner is not known.
	File fid.FID
	// Offset is the first damaged byte that was met.
	Offset uint64
	// Detail says what is wrong, for people.
	Detail string
}

// damageError is the error for bytes that are damaged or lost. It is of kind status.IO.
type damageError struct {
	target string
	damage Damage
}

func (e *damageError) Error() string {
	d := e.damage
	return fmt.Sprintf("%s: object %v is damaged at byte %d: %s", e.target, d.Object, d.Offset, d.Detail)
}

func (e *damageError) Unwrap() error { return status.IO }

func IsDamage(err error) bool {
	_, is := errors.AsType[*damageError](err)
	return is
}

// IsOutdated reports whether an error is the refusal of an outdated object.
func IsOutdated(err error) bool {
	e, is := errors.AsType[*damageError](err)
	return is && e.damage.Kind == DamageOutdated
}

// IsDiskFault reports whether an error says that stored bytes cannot be read.
func IsDiskFault(err error) bool {
	if errors.Is(err, store.ErrStopped) { // The whole disk has failed, which says nothing about these bytes.
		return false
	}
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) ||
		errors.Is(err, syscall.EUCLEAN) || errors.Is(err, syscall.ENODATA)
}

// reporter passes damage to Options.Report. Its methods return the damageError for whoever has met the damage.
type reporter struct {
	target  string
	report  func(Damage)
	metrics *metrics
}

func (r *reporter) reportLocked(ob *Object, kind DamageKind, off uint64, detail string) error {
	d := Damage{Kind: kind, Object: ob.id, File: ob.rec.owner, Offset: off, Detail: detail}
	r.report(d)
	return &damageError{target: r.target, damage: d}
}

// reportBlock reports the block at off. All blocks that one loss has cost are of one kind, and so make one finding.
func (r *reporter) reportBlock(ob *Object, off uint64, why fault) error {
	r.metrics.checksumErrors.Inc()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	kind := DamageChecksum
	detail := "a block does not match its checksum"
	switch {
	case why == absent:
		return r.reportShortLocked(ob, off)
	case ob.rec.unverifiable:
		detail = "the object is damaged, and the checksums that would tell where are lost"
	case ob.rec.lost.Overlaps(blockExtent(off)):
		kind = DamageShort
		if ob.rec.lostFile {
			kind = DamageMissing
		}
		detail = "bytes were lost from the object's file"
	case why == unreadable:
		detail = "the disk cannot read a block"
	}
	return r.reportLocked(ob, kind, off, detail)
}

// reportShortLocked reports a file that lacks the byte at off.
func (r *reporter) reportShortLocked(ob *Object, off uint64) error {
	if !ob.hasFile() {
		return r.reportLocked(ob, DamageMissing, 0, fmt.Sprintf("the object's file is gone; it had %d bytes", ob.Size()))
	}
	return r.reportLocked(ob, DamageShort, off, fmt.Sprintf("the object's file is shorter than its %d bytes", ob.Size()))
}

// checkLength reports a file that ends before end.
// Precondition: ob.io is held, and the object has end bytes.
func (r *reporter) checkLength(ob *Object, end uint64) error {
	fileSize, _, err := ob.file.Stat()
	if err != nil || uint64(fileSize) >= end {
		return err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return r.reportShortLocked(ob, uint64(fileSize))
}

// refuseOutdatedLocked reports an outdated object. It returns nil for any other.
func (r *reporter) refuseOutdatedLocked(ob *Object) error {
	if !ob.rec.outdated {
		return nil
	}
	const detail = "the OST was put back to an earlier state, and the file may have changed since"
	return r.reportLocked(ob, DamageOutdated, 0, detail)
}

// noteUnverified counts a block that was read without a checksum, and reports it if its checksum was lost. sum is that of
// its bytes: zeros may never have had one.
func (r *reporter) noteUnverified(ob *Object, s *segment, off uint64, sum uint32) {
	r.metrics.unverified.Inc()
	if s.unreadable && sum != 0 {
		ob.mu.Lock()
		defer ob.mu.Unlock()
		_ = r.reportLocked(ob, DamageRecord, off, "checksums of the object are lost: its bytes are read unverified")
	}
}
