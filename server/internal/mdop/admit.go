package mdop

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// Room says what a change may take of the device.
type Room uint8

const (
	// Normal is for a change that is refused when the device has only its reserve left.
	Normal Room = iota
	// Reserve is for a change that frees space, ends something, or has been acknowledged already.
	Reserve
	// Unthrottled is for a change that can neither wait nor be refused, such as the close of an evicted client's file.
	Unthrottled
	// Freeing is Reserve for a removal that somebody asks for. CheckRemoval must follow.
	Freeing
	// Writing is Freeing for a truncate or an open for writing, for which the trash gives way first. CheckWriter must follow.
	Writing
)

// Reclaimer frees space on a full device. The trash is one.
type Reclaimer interface {
	// MayHelp reports whether FreeInodes is worth a call. It waits for nothing.
	MayHelp() bool
	// FreeInodes removes about count inodes, and waits until the device counts their space as free. It reports whether
	// it has found any.
	FreeInodes(ctx context.Context, count int64) (some bool, err error)
}

// One admission has the Reclaimer free a number of inodes that doubles from reclaimLeast to reclaimMost.
const (
	reclaimLeast = 16
	reclaimMost  = 1 << 14
)

// Admit lets the operation change something. It waits while the device is behind, and fails with store.ErrNoSpace if
// the device is full even after the Reclaimer has done what it can. A replay is never refused for space: its commit
// waits for room instead.
// Precondition: no lock is held, unless room is Unthrottled.
func (o *Op) Admit(ctx context.Context, room Room) (err error) {
	dev := o.core.Device
	o.inReserve = false
	switch {
	case room == Unthrottled:
	case o.By.Replay:
		if err = dev.Throttle(ctx, true); errors.Is(err, store.ErrNoSpace) {
			err = nil
		}
	case room == Reserve:
		err = dev.Throttle(ctx, true)
	case room == Freeing:
		err = o.throttleFreeing(ctx, func(ctx context.Context) error { return dev.Throttle(ctx, false) })
	case room == Writing:
		err = o.throttleFreeing(ctx, o.throttleReclaiming)
	default:
		err = o.throttleReclaiming(ctx)
	}
	o.admitted = err == nil
	return err
}

// ErrHeld refuses a change that would take of the device's reserve. Its kind is NoSpace.
var ErrHeld = status.Errorf(status.NoSpace,
	"mdt: the MDT is full, and changing or removing what a snapshot has takes more room: destroy snapshots first, see lctl snapshot_list")

// CheckRemoval follows an Admit with Freeing, once the inode that loses a name or ends is known. The reserve is for what frees room, such
// as the sweep after a snapshot's destruction, and saving the records of an inode for a snapshot frees none.
func (o *Op) CheckRemoval(f fid.FID) error {
	if o.inReserve && o.Txn.Retention.HasRecordsOf(o.Txn.NS.Snapshots.List(), f) {
		return ErrHeld
	}
	return nil
}

// CheckWriter is CheckRemoval for an operation that lets a client write n, or that truncates it.
func (o *Op) CheckWriter(n *record.Inode, truncates bool) error {
	switch {
	case !o.inReserve || !n.IsFile():
		return nil
	case truncates && n.Space() > 0:
		return o.CheckRemoval(n.FID)
	case o.Txn.Retention.MustSave(o.Txn.NS.Snapshots.List(), n.FID):
		return ErrHeld
	}
	return nil
}

// throttleFreeing takes of the reserve only if it has to, and notes that if snapshots may keep what the operation changes.
// outsideReserve is the first attempt then.
func (o *Op) throttleFreeing(ctx context.Context, outsideReserve func(context.Context) error) error {
	if o.Txn.NS.Snapshots.List().Retains() {
		if err := outsideReserve(ctx); !errors.Is(err, store.ErrNoSpace) {
			return err
		}
		o.inReserve = true
	}
	return o.core.Device.Throttle(ctx, true)
}

func (o *Op) throttleReclaiming(ctx context.Context) error {
	dev, reclaimer := o.core.Device, o.core.Reclaimer
	more := reclaimer != nil
	for count := int64(reclaimLeast); ; count = min(2*count, reclaimMost) {
		err := dev.Throttle(ctx, false)
		if !errors.Is(err, store.ErrNoSpace) || !more || !reclaimer.MayHelp() {
			return err
		}
		o.Env.WillWait()
		if more, err = reclaimer.FreeInodes(ctx, count); err != nil {
			return err
		}
	}
}
