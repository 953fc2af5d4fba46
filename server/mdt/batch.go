package mdt

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/jobstats"
	"github.com/strakefs/strake/server/quota"
)

// batch serves BATCH: a holder's deferred changes become one transaction. Recalls wait for it, so it waits for no other
// client. It declares no dependencies, because all changes of these inodes by others are on disk, and no batch is
// replayed after one that was refused.
func (q *request) batch() error {
	m := wirepb.BatchRequestFromVTPool()
	defer m.ReturnToVTPool()
	err := q.serveBatch(m)
	q.caller = nil // It goes back to the pool with m.
	if _, retried := errors.AsType[*mdd.Unsearched](err); err != nil && !retried && q.replay.on && q.xs != nil {
		q.xs.batchRefused.Store(true)
	}
	return err
}

func (q *request) serveBatch(m *wirepb.BatchRequest) error {
	if err := q.c.Decode(m); err != nil {
		return err
	}
	if q.xs == nil || q.x.ReadOnly || len(m.Changes) > wire.BatchChangesMax {
		return status.Errorf(status.Protocol, "mdt: a batch that is too long, or not of a writable mount")
	}
	if err := checkBatchLayouts(m.Layouts, &q.layouts.wish); err != nil {
		return err
	}
	holder, err := q.batchHolder()
	if err != nil {
		return err
	}
	if err := q.op.Admit(q.ctx(), mdop.Reserve); err != nil { // The changes have been acknowledged.
		return err
	}
	if err := q.lockBatch(m, holder); err != nil {
		return err
	}
	q.op.By.Promised = true
	q.op.BeginCompound()
	b := &q.deferred
	b.reset(&q.op, &q.guard, &q.change, m.Layouts)
	cookies := &q.rep.cookies
	cookies.Cookies = cookies.Cookies[:0]
	for _, c := range m.Changes {
		q.op.Txn.Cookie = 0
		if int(c.Caller) >= len(m.Callers) {
			err = errNotDeferrable
		} else if err = q.as(m.Callers[c.Caller]); err == nil {
			err = b.apply(q.ctx(), c)
		}
		if err != nil {
			return fmt.Errorf("mdt: deferred change of %v %q: %w", fid.FromIno(c.Ino), c.Name, err)
		}
		cookies.Cookies = append(cookies.Cookies, q.op.Txn.Cookie)
	}
	return q.commitBatch(m, holder, b.charges)
}

// checkBatchLayouts refuses layouts that no delegation has. l is scratch memory.
func checkBatchLayouts(layouts [][]byte, l *layout.Layout) error {
	for _, encoded := range layouts {
		if l.Decode(encoded) != nil || l.OnMDT() == 0 || l.HasObjects() || l.Unsettled {
			return status.Errorf(status.Protocol, "mdt: a batch with a layout that no terms have")
		}
		l.Components[0].Flags &^= layout.FlagInit
		if err := checkTemplate(l); err != nil {
			return err
		}
	}
	return nil
}

// batchHolder returns the client as a holder, and puts the request under the nodemap of its delegation. A replay has no
// holder: it comes before delegations are handed back.
func (q *request) batchHolder() (*inodeHolder, error) {
	if q.replay.on && !q.xs.batchRefused.Load() {
		return nil, nil
	}
	if k := q.xs.holder.Load(); k != nil && !q.replay.on {
		k.mu.Lock()
		defer k.mu.Unlock()
		if len(k.reservations) > 0 {
			q.guard.policy = k.policy
			return k, nil
		}
	}
	return nil, status.Errorf(status.IO, "mdt: a batch of a client that has no right to defer changes")
}

// lockBatch checks that the client holds the batch's inodes. It locks those that exist against the client's other
// requests and the MDT's own work.
func (q *request) lockBatch(m *wirepb.BatchRequest, holder *inodeHolder) error {
	seen := make(map[uint64]bool, len(m.Changes))
	seen[0] = true
	isLeased := func(ino uint64) bool {
		return !q.replay.on && q.h.delegations.exclusive.holderOf(fid.FromIno(ino)) != nil
	}
	for _, c := range m.Changes {
		if isLeased(c.Ino) || isLeased(c.Replaced) {
			return errNotDeferrable
		}
		for _, ino := range [...]uint64{c.Ino, c.Dir, c.ToDir, c.Replaced} {
			if seen[ino] {
				continue
			}
			seen[ino] = true
			f := fid.FromIno(ino)
			if !f.IsFile() || (!q.replay.on && q.h.delegations.holderOf(f) != holder) {
				return status.Errorf(status.Stale, "mdt: a batch changes %v, which its client does not hold", f)
			}
			if isLeased(ino) {
				q.op.Locks.Distinct(f, ldlm.EX, ldlm.Update)
			} else if ino != c.Ino || wire.ChangeKind(c.Kind) != wire.ChangeCreate || c.Unnamed {
				q.op.Locks.Distinct(f, ldlm.EX, ldlm.Full&^ldlm.DOM)
			}
		}
	}
	return q.op.LockAll(q.ctx())
}

// commitBatch claims the FIDs of the new inodes, takes the charges from the holder's reservations, and publishes.
func (q *request) commitBatch(m *wirepb.BatchRequest, holder *inodeHolder, charges map[quota.Owner]quota.Usage) error {
	for _, c := range m.Changes {
		if wire.ChangeKind(c.Kind) != wire.ChangeCreate || c.Void || c.Unnamed {
			continue
		}
		if _, err := q.xs.claim(fid.FromIno(c.Ino), q.replay.on); err != nil {
			return err
		}
	}
	r := &q.rep.batch
	r.Reset()
	if holder != nil {
		if err := holder.covers(charges); err != nil {
			return err
		}
		refilled := holder.spend(q.h, charges)
		limited := q.xs.limitedJobs.chargeBatch(q.h.limiter, q.x, m)
		r.Expired = limited || !refilled || q.h.namesOnly(q.op.By.Now)
	}
	if err := q.commit(r); err != nil {
		return err
	}
	if q.x.Features().Has(wire.FeatureBatchCookies) && !q.replay.on {
		_ = extendReply(q.op.Env, q.c, &q.rep.cookies) // Without them the client asks for its next listing.
	}
	q.h.countBatch(m, q.op.By.Now)
	return nil
}

// countBatch enters the changes in the statistics of the MDT and of their jobs.
func (h *Handler) countBatch(m *wirepb.BatchRequest, began attr.Time) {
	now := h.o.Clock()
	each := now.Sub(time.Unix(began.Sec, int64(began.Nsec))).Microseconds() / int64(max(len(m.Changes), 1))
	var stored int64
	for _, c := range m.Changes {
		job, kind := m.Callers[c.Caller].Job, wire.ChangeKind(c.Kind)
		if op, counts := jobOpOf(c); counts && len(job) > 0 {
			h.jobs.Add(job, op, each, now)
		}
		createsNamedFile := kind == wire.ChangeCreate && c.Mode&attr.TypeMask == attr.TypeFile && !c.Unnamed
		if kind == wire.ChangeAppend || createsNamedFile {
			h.countBytes(job, jobWriteBytes, cmp.Or(len(c.Value), int(c.VoidBytes)), began)
			h.stats.writeBytes.Add(int64(len(c.Value)))
		}
		if !c.Void {
			stored++
		}
	}
	h.delegations.batches.Inc()
	h.delegations.changes.Add(stored)
}

// jobOpOf is requests.jobOp for a deferred change.
func jobOpOf(c *wirepb.Change) (jobstats.Op, bool) {
	switch kind, dir := wire.ChangeKind(c.Kind), c.Mode&attr.TypeMask == attr.TypeDir; {
	case kind == wire.ChangeCreate && c.Flags != 0, kind == wire.ChangeOpen:
		return jobOpen, true
	case kind == wire.ChangeCreate && dir:
		return jobMkdir, true
	case kind == wire.ChangeCreate:
		return jobMknod, true
	case kind == wire.ChangeUnlink && dir:
		return jobRmdir, true
	case kind == wire.ChangeUnlink:
		return jobUnlink, true
	case kind == wire.ChangeRename:
		return jobRename, true
	case kind == wire.ChangeSetattr:
		return jobSetattr, true
	default:
		return jobSetxattr, kind == wire.ChangeSetxattr || kind == wire.ChangeRemovexattr
	}
}
