package mdt

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// TrashSpace is what the trash needs to know of the OSTs.
type TrashSpace interface {
	// Relieve purges for the OSTs that are nearly full.
	Relieve(ctx context.Context) error
	// CatchUp waits until the OSTs have destroyed what was purged.
	CatchUp(ctx context.Context) error
}

// SetSpace must be called before the MDT serves. Without it nothing is purged for the OSTs.
func (t *Trash) SetSpace(s TrashSpace) { t.space = s }

// purge removes an entry for good, and reports whether it was still there. It waits for no client, whose write may be waiting for the room. It resets
// the Env of o. Unless a user has asked for the purge, it leaves a record.PurgeMark.
func (t *Trash) purge(ctx context.Context, o *request, e *record.Trashed, asked bool) (bool, error) {
	o.op.Env.Reset()
	t.h.begin(o.op.Env, nil, nil)
	if err := o.op.Admit(ctx, mdop.Reserve); err != nil {
		return false, err
	}
	defer o.op.Locks.Release()
	var now record.Trashed
	err := o.op.Locks.AwaitRecord(ctx, e.FID)
	if err == nil {
		now, err = o.op.Txn.GetTrashed(e)
	}
	if errors.Is(err, store.ErrNotFound) || mdd.IsGone(err) || err == nil && (now.UID != e.UID || now.Link != e.Link) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	o.op.Begin()
	if err := o.op.Txn.PurgeTrashed(&now, t.h.opens.count(e.FID) > 0); err != nil {
		return false, err
	}
	if !asked {
		t.marksMu.Lock()
		defer t.marksMu.Unlock()
		o.op.Txn.PutPurgeMark(now.Mark())
	}
	_, err = o.op.Publish()
	return err == nil, err
}

// Purge removes inodes for good, as far as they are in the trash.
// Precondition: the MDT is not in recovery.
func (t *Trash) Purge(ctx context.Context, inodes []fid.FID) error {
	o := t.h.begin(env.New(), nil, nil)
	for _, f := range inodes {
		if o.op.Txn.Get(f, &o.child) != nil || !o.child.InTrash() {
			continue
		}
		e := o.child.Trashed()
		e.At.Name = bytes.Clone(e.At.Name)
		if _, err := t.purge(ctx, o, &e, false); err != nil {
			return err
		}
	}
	return nil
}

// Shortage says what has to be freed.
type Shortage struct {
	// ID, unless it is zero, is who must be charged for it.
	ID quota.ID
	// Bytes and Inodes are how much.
	Bytes, Inodes int64
	// OnMDT says that room on the MDT counts, and OnOST, which may be nil, on which OSTs it does.
	OnMDT bool
	OnOST func(layout.OSTIndex) bool
}

// gain estimates what purging inode n would free.
func (s *Shortage) gain(n *record.Inode, l *layout.Layout) (u quota.Usage) {
	if s.OnMDT {
		u = mdd.UsageOf(n)
	}
	if s.OnOST == nil || l.Decode(n.Layout) != nil {
		return u
	}
	var all, there int64
	for o := range l.Objects {
		all++
		if s.OnOST(o.OST) {
			there++
		}
	}
	switch u.Inodes += there; {
	case there > 0 && !n.SizeValid: // Its writer has died, so it may have any size.
		u.Bytes += max(s.Bytes, 0)
	case there > 0:
		u.Bytes += int64(n.Blocks) * 512 / all * there
	}
	return u
}

// holds reports whether the trash may have something of an id, or of anybody for the zero ID.
func (t *Trash) holds(id quota.ID) bool {
	sum, whole := t.h.ns.Trash.Sum(id)
	return sum.Inodes != 0 || !whole
}

// purgeEcho is how long a purge may take to show as free room.
const purgeEcho = 30 * time.Second

// MayHelp reports whether the trash holds room, or has just given some up that may not show yet.
func (t *Trash) MayHelp() bool {
	return t.holds(quota.ID{}) || time.Since(time.Unix(0, t.purgedNs.Load())) < purgeEcho
}

// closeLag is how long after its removal a file may be open only because clients report closes late, in batches.
const closeLag = 2 * time.Second

// chargedTo reports whether an entry counts for an id. All do for the zero ID.
func chargedTo(e *record.Trashed, id quota.ID) bool {
	ids := mdd.TrashOwner(e).IDs()
	return id == quota.ID{} || slices.Contains(ids[:], id)
}

// AwaitCloses waits, closeLag at most, for the closes of the files that an id has just removed. Until then their sizes are not known, and
// purging them frees nothing.
func (t *Trash) AwaitCloses(ctx context.Context, id quota.ID) error {
	began, now, scratch := time.Now(), t.h.o.Clock().UnixNano(), env.New()
	return t.h.ns.EachTrashed(ctx, record.AppendTrashTime(nil, now-int64(closeLag)), func(e *record.Trashed) (bool, error) {
		if e.RemovedNs > now || e.Link || !chargedTo(e, id) {
			return e.RemovedNs <= now, nil
		}
		for t.inUse(e.FID) && time.Since(began) < closeLag-time.Duration(now-e.RemovedNs) {
			select {
			case <-time.After(closePoll):
			case <-ctx.Done():
				return false, ctx.Err()
			}
		}
		o := t.h.begin(scratch, nil, nil)
		defer o.op.Locks.Release()
		_ = o.op.Locks.AwaitRecord(ctx, e.FID) // A close is counted before its size is published. The scan notices the end of ctx.
		return true, nil
	})
}

// Reclaim purges the oldest entries that ease a shortage, until that is enough, and reports whether there were any. Files that are open would free
// nothing, and stay. The OSTs follow after the next commit.
func (t *Trash) Reclaim(ctx context.Context, s Shortage) (some bool, err error) {
	if !t.holds(s.ID) || t.h.target.Recovering() {
		return false, nil
	}
	recent := record.AppendTrashTime(nil, t.h.o.Clock().Add(-closeLag).UnixNano())
	if some, err = t.reclaimFrom(ctx, nil, s); some || err != nil {
		return some, err
	}
	if err := t.AwaitCloses(ctx, s.ID); err != nil {
		return false, err
	}
	return t.reclaimFrom(ctx, recent, s)
}

func (t *Trash) reclaimFrom(ctx context.Context, from []byte, s Shortage) (some bool, err error) {
	o, anybody := t.h.begin(env.New(), nil, nil), s.ID == quota.ID{}
	var l layout.Layout
	err = t.h.ns.EachTrashed(ctx, from, func(e *record.Trashed) (bool, error) {
		if !chargedTo(e, s.ID) {
			return true, nil
		}
		o.op.Env.Reset()
		var gain quota.Usage
		if e.Link && anybody && s.OnMDT {
			gain.Inodes = 1
		} else if !e.Link && !t.inUse(e.FID) && o.op.Txn.Get(e.FID, &o.child) == nil {
			gain = s.gain(&o.child, &l)
		}
		if min(gain.Bytes, s.Bytes) <= 0 && min(gain.Inodes, s.Inodes) <= 0 {
			return true, nil
		}
		t.purgedNs.Store(time.Now().UnixNano())
		done, err := t.purge(ctx, o, e, false)
		if done {
			t.reclaimed.Inc()
			t.noteReclaim(&s)
		}
		// What another request has purged meanwhile counts too, or each of many would take its own share.
		some, s.Bytes, s.Inodes = true, s.Bytes-gain.Bytes, s.Inodes-gain.Inodes
		return s.Bytes > 0 || s.Inodes > 0, err
	})
	return some, err
}

// Refused reports whether err is a refusal for want of room that a purge may lift: by a limit of inodes, or by full OSTs.
func (t *Trash) Refused(err error) bool {
	_, limited := errors.AsType[*mdd.InodeLimitError](err)
	ostsFull := t.space != nil && errors.Is(err, osp.ErrFull)
	return (limited || ostsFull) && t.MayHelp()
}

// PurgeFor purges for an operation that was Refused with err, and has had so many purges before. It reports whether
// another purge may free more.
func (t *Trash) PurgeFor(ctx context.Context, err error, purges int) (more bool, _ error) {
	limit, limited := errors.AsType[*mdd.InodeLimitError](err)
	if !limited {
		return false, t.space.Relieve(ctx)
	}
	sum, _ := t.h.ns.Trash.Sum(limit.ID)
	share := min(sum.Inodes/64, 1024) // So that not every create has to scan for an entry.
	return t.Reclaim(ctx, Shortage{ID: limit.ID, Inodes: share + int64(purges) + 1, OnMDT: true})
}

// FreeInodes implements mdop.Reclaimer.
func (t *Trash) FreeInodes(ctx context.Context, count int64) (some bool, err error) {
	if some, err = t.Reclaim(ctx, Shortage{Inodes: count, OnMDT: true}); err != nil {
		return false, err
	}
	if err := t.h.ops.WaitCommitted(ctx); err != nil {
		return false, err
	}
	if t.space != nil {
		_ = t.space.CatchUp(ctx) // OSTs may share the MDT's disk. If they are slow, more is purged.
	}
	_, _ = t.h.dev.Statfs() // It renews the numbers that admission goes by.
	return some, nil
}

// Expire purges the entries that are older than trash_max_age.
func (t *Trash) Expire(ctx context.Context) error {
	if t.h.target.Recovering() { // Nobody knows yet what is open.
		return nil
	}
	o := t.h.begin(env.New(), nil, nil)
	return t.h.ns.EachTrashed(ctx, nil, func(e *record.Trashed) (bool, error) {
		if age := t.maxAge.Load(); age == 0 || t.h.o.Clock().UnixNano()-e.RemovedNs < age {
			return false, nil
		}
		done, err := t.purge(ctx, o, e, false)
		if done {
			t.expired.Inc()
		}
		return true, err
	})
}

// Run counts the trash, and then purges it by age and for the OSTs every second, until ctx ends.
func (t *Trash) Run(ctx context.Context) {
	e, failing := env.New(), false
	for tick, sweep := time.Tick(time.Second), time.Tick(10*seriesGap); ; {
		select {
		case <-tick:
		case <-sweep:
			_ = t.sweepMarks(ctx) // Marks only take room, and the next sweep finds them again.
		case <-ctx.Done():
			return
		}
		t.forgetClosed()
		if !t.holds(quota.ID{}) {
			continue
		}
		var err error
		for whole := false; !whole && err == nil && ctx.Err() == nil; e.Reset() {
			whole, err = t.h.ns.CountTrash(e)
		}
		err = errors.Join(err, t.Expire(ctx))
		if t.space != nil {
			err = errors.Join(err, t.space.Relieve(ctx))
		}
		if err != nil && !failing && ctx.Err() == nil {
			t.h.log.Warn("the trash cannot be purged at present", "target", t.h.o.Name, "err", err)
		}
		failing = err != nil
	}
}
