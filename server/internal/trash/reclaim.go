package trash

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/quota"
)

// Space is what the trash needs to know of the OSTs.
type Space interface {
	// Relieve purges for the OSTs that are nearly full.
	Relieve(ctx context.Context) error
	// CatchUp waits until the OSTs have destroyed what was purged.
	CatchUp(ctx context.Context) error
}

// SetSpace must be called before the MDT serves. Without it nothing is purged for the OSTs.
func (t *Trash) SetSpace(s Space) { t.space = s }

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

// relievesMDT reports whether the purge of an entry eases the shortage on the MDT. What snapshots keep is charged to no user, but takes
// its room.
func (s *Shortage) relievesMDT(t *mdd.Txn, f fid.FID) bool {
	return s.OnMDT && (s.ID != quota.ID{} || !t.Retention.HasRecordsOf(t.NS.Snapshots.List(), f))
}

// relievesOSTs is relievesMDT for the OSTs.
func (s *Shortage) relievesOSTs(t *mdd.Txn, n *record.Inode) bool {
	return s.OnOST != nil && (s.ID != quota.ID{} || !t.Retention.IsNeeded(t.NS.Snapshots.List(), n))
}

// gain estimates what purging the entry e with the inode n would free. l is scratch memory.
func (s *Shortage) gain(t *mdd.Txn, e *record.Trashed, n *record.Inode, l *layout.Layout) (u quota.Usage) {
	if s.relievesMDT(t, n.FID) {
		u = mdd.UsageOf(n)
	}
	if !s.relievesOSTs(t, n) || l.Decode(n.Layout) != nil {
		return u
	}
	mdd.EachShare(mdd.TrashUsageOf(e).OSTBytes, l, n.Size, func(ost layout.OSTIndex, bytes uint64) {
		if !s.OnOST(ost) {
			return
		}
		u.Inodes++
		u.Bytes += int64(bytes)
		if !n.SizeValid { // Its writer has died, so it may have any size.
			u.Bytes = max(u.Bytes, s.Bytes)
		}
	})
	return u
}

// holds reports whether the trash may have something of an id, or of anybody for the zero ID.
func (t *Trash) holds(id quota.ID) bool {
	sum, whole := t.ns.Trash.Sum(id)
	return sum.Inodes != 0 || !whole
}

// purgeEcho is how long a purge may take to show as free room.
const purgeEcho = 30 * time.Second

// MayHelp reports whether the trash holds room, or has just given some up that may not show yet.
func (t *Trash) MayHelp() bool {
	return t.holds(quota.ID{}) || time.Since(time.Unix(0, t.purgedNs.Load())) < purgeEcho
}

// CloseLag is how long after its removal a file may be open only because clients report closes late, in batches.
const CloseLag = 2 * time.Second

// closePoll is how often AwaitCloses looks.
const closePoll = 2 * time.Millisecond

// chargedTo reports whether an entry counts for an id. All do for the zero ID.
func chargedTo(e *record.Trashed, id quota.ID) bool {
	ids := mdd.TrashOwner(e).IDs()
	return id == quota.ID{} || slices.Contains(ids[:], id)
}

// AwaitCloses waits, CloseLag at most, for the closes of the files that an id has just removed. Until then their sizes
// are not known, and purging them frees nothing.
func (t *Trash) AwaitCloses(ctx context.Context, id quota.ID) error {
	began := time.Now()
	now := t.nowNs()
	recent := record.AppendTrashTime(nil, now-int64(CloseLag))
	return t.ns.EachTrashed(ctx, recent, func(e *record.Trashed) (bool, error) {
		if e.RemovedNs > now || e.Link || !chargedTo(e, id) {
			return e.RemovedNs <= now, nil
		}
		for t.o.InUse(e.FID) && time.Since(began) < CloseLag-time.Duration(now-e.RemovedNs) {
			select {
			case <-time.After(closePoll):
			case <-ctx.Done():
				return false, ctx.Err()
			}
		}
		// A close is counted before its size is published, so wait for its locks too.
		o := t.ops.Own()
		defer o.End()
		_ = o.Locks.AwaitRecord(ctx, e.FID) // The scan notices the end of ctx.
		return true, nil
	})
}

// Reclaim purges the oldest entries that ease a shortage, until that is enough, and reports whether there were any.
// Files that are open would free nothing, and stay. The OSTs follow after the next commit.
func (t *Trash) Reclaim(ctx context.Context, s Shortage) (some bool, err error) {
	if !t.holds(s.ID) || t.o.Recovering() {
		return false, nil
	}
	recent := record.AppendTrashTime(nil, t.nowNs()-int64(CloseLag))
	if some, err = t.reclaimFrom(ctx, nil, s); some || err != nil {
		return some, err
	}
	if err := t.AwaitCloses(ctx, s.ID); err != nil {
		return false, err
	}
	return t.reclaimFrom(ctx, recent, s)
}

func (t *Trash) reclaimFrom(ctx context.Context, from []byte, s Shortage) (some bool, err error) {
	txn := t.ns.NewTxn()
	var n record.Inode
	var l layout.Layout
	err = t.ns.EachTrashed(ctx, from, func(e *record.Trashed) (bool, error) {
		if !chargedTo(e, s.ID) {
			return true, nil
		}
		txn.Env.Reset()
		var gain quota.Usage
		if e.Link && s.ID == (quota.ID{}) && s.relievesMDT(txn, e.FID) {
			gain.Inodes = 1
		} else if !e.Link && !t.o.InUse(e.FID) && txn.Get(e.FID, &n) == nil {
			gain = s.gain(txn, e, &n, &l)
		}
		if min(gain.Bytes, s.Bytes) <= 0 && min(gain.Inodes, s.Inodes) <= 0 {
			return true, nil
		}
		t.purgedNs.Store(time.Now().UnixNano())
		done, err := t.purge(ctx, e, false)
		if err != nil && unlessHeld(err) == nil {
			return true, nil
		}
		if done {
			t.reclaimed.Inc()
			t.noteReclaim(&s)
		}
		// What another caller has purged meanwhile counts too, or each of many would take its own share.
		some = true
		s.Bytes -= gain.Bytes
		s.Inodes -= gain.Inodes
		return s.Bytes > 0 || s.Inodes > 0, err
	})
	return some, err
}

// Refused reports whether err is a refusal for want of room that a purge may lift: by a limit of inodes, or by full
// OSTs.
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
	sum, _ := t.ns.Trash.Sum(limit.ID)
	share := min(sum.Inodes/64, 1024) // So that not every create has to scan for an entry.
	return t.Reclaim(ctx, Shortage{ID: limit.ID, Inodes: share + int64(purges) + 1, OnMDT: true})
}

// FreeInodes implements mdop.Reclaimer.
func (t *Trash) FreeInodes(ctx context.Context, count int64) (some bool, err error) {
	if some, err = t.Reclaim(ctx, Shortage{Inodes: count, OnMDT: true}); err != nil {
		return false, err
	}
	if err := t.ops.WaitCommitted(ctx); err != nil {
		return false, err
	}
	if t.space != nil {
		_ = t.space.CatchUp(ctx) // OSTs may share the MDT's disk. If they are slow, more is purged.
	}
	_, _ = t.ops.Device.Statfs() // It renews the numbers that admission goes by.
	return some, nil
}

// forgetClosed bounds Trash.open by the files that are open.
func (t *Trash) forgetClosed() {
	for f := range t.open.Range {
		if !t.o.InUse(f.(fid.FID)) {
			t.open.Delete(f)
		}
	}
}

// FreedOnOSTs is that of mdd.Namespace.
func (t *Trash) FreedOnOSTs() (bytes int64, whole bool) { return t.ns.FreedOnOSTs() }

// Reclaimable returns what Reclaim could free for an id, or for anybody with the zero ID. For anybody, OSTBytes is room on the OSTs.
func (t *Trash) Reclaimable(id quota.ID) mdd.TrashUsage {
	sum, _ := t.ns.Trash.Sum(id)
	if sum.Files == 0 {
		return sum
	}
	if id == (quota.ID{}) {
		sum.OSTBytes, _ = t.ns.FreedOnOSTs()
	}
	t.forgetClosed()
	txn := t.ns.NewTxn()
	var n record.Inode
	for f := range t.open.Range {
		txn.Env.Reset()
		if txn.Get(f.(fid.FID), &n) != nil || !n.InTrash() {
			continue
		}
		if e := n.Trashed(); chargedTo(&e, id) {
			open := mdd.TrashUsageOf(&e)
			if id == (quota.ID{}) && txn.Retention.IsNeeded(t.ns.Snapshots.List(), &n) {
				open.OSTBytes = 0
			}
			sum = sum.Minus(open)
		}
	}
	return sum
}
