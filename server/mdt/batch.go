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
	"github.com/strakefs/strake/server/jobstats"
	"github.com/strakefs/strake/server/quota"
)

// batch is a BATCH that is being served: a holder's deferred changes become one transaction. It declares no dependencies, because only its
// own client has ever changed these inodes, and no batch is replayed after one that was refused.
type batch struct {
	*op
	request *wirepb.BatchRequest
	// holder is nil in a replay, which comes before delegations are handed back.
	holder *inodeHolder
	// charges is what the changes have added to each owner's usage.
	charges map[quota.Owner]quota.Usage
}

// serveBatch serves BATCH. Recalls wait for it, so it waits for no other client.
func serveBatch(o *op) error {
	b := batch{op: o, request: wirepb.BatchRequestFromVTPool(), charges: map[quota.Owner]quota.Usage{}}
	defer b.request.ReturnToVTPool()
	err := b.serve()
	o.caller = nil
	if _, retried := errors.AsType[*mdd.Unsearched](err); err != nil && !retried && o.again.on && o.xs != nil {
		o.xs.batchRefused.Store(true)
	}
	return err
}

func (b *batch) serve() error {
	if err := b.admit(); err != nil {
		return err
	}
	if err := b.lock(); err != nil {
		return err
	}
	b.beginTx()
	b.txn.Promised, b.txn.Cred = true, &b.cred
	b.txn.BeginCompound(b.txn.Origin)
	for _, c := range b.request.Changes {
		if err := b.apply(c); err != nil {
			return fmt.Errorf("mdt: deferred change of %v %q: %w", fid.FromIno(c.Ino), c.Name, err)
		}
	}
	return b.publish()
}

// admit decodes the request, and waits for room in the device. The changes have been acknowledged, so they may use its reserve.
func (b *batch) admit() error {
	if err := b.c.Decode(b.request); err != nil {
		return err
	}
	if b.xs == nil || b.x.ReadOnly || len(b.request.Changes) > wire.BatchChangesMax {
		return status.Errorf(status.Protocol, "mdt: a batch that is too long, or not of a writable mount")
	}
	for _, encoded := range b.request.Layouts {
		l := &b.layouts.wish
		if l.Decode(encoded) != nil || l.OnMDT() == 0 || l.HasObjects() || l.Unsettled {
			return status.Errorf(status.Protocol, "mdt: a batch with a layout that no terms have")
		}
		l.Components[0].Flags &^= layout.FlagInit
		if err := checkTemplate(l); err != nil {
			return err
		}
	}
	if k := b.xs.holder.Load(); k != nil && !b.again.on {
		k.mu.Lock()
		if len(k.reservations) > 0 {
			b.holder, b.guard.policy = k, k.policy
		}
		k.mu.Unlock()
	}
	if b.holder == nil && (!b.again.on || b.xs.batchRefused.Load()) {
		return status.Errorf(status.IO, "mdt: a batch of a client that has no right to defer changes")
	}
	return b.throttle(true)
}

// lock checks that the client holds the batch's inodes, and locks those that exist against its other requests and the MDT's own work.
func (b *batch) lock() error {
	seen := make(map[uint64]bool, len(b.request.Changes))
	seen[0] = true
	for _, c := range b.request.Changes {
		for _, ino := range [...]uint64{c.Ino, c.Dir, c.ToDir, c.Replaced} {
			if seen[ino] {
				continue
			}
			seen[ino] = true
			f := fid.FromIno(ino)
			if !f.IsFile() || !b.again.on && b.h.delegations.holderOf(f) != b.holder {
				return status.Errorf(status.Stale, "mdt: a batch changes %v, which its client does not hold", f)
			}
			if ino != c.Ino || wire.ChangeKind(c.Kind) != wire.ChangeCreate {
				b.locks.wants = append(b.locks.wants, want{res: ldlm.InodeRes(f), mode: ldlm.EX, bits: ldlm.Full &^ ldlm.DOM, level: levelChild})
			}
		}
	}
	return b.lockAll()
}

func (b *batch) publish() error {
	for _, c := range b.request.Changes {
		if wire.ChangeKind(c.Kind) != wire.ChangeCreate || c.Void {
			continue
		}
		if _, err := b.xs.claim(fid.FromIno(c.Ino), b.again.on); err != nil {
			return err
		}
	}
	r := &wirepb.BatchReply{}
	if b.holder != nil {
		if err := b.holder.covers(b.charges); err != nil {
			return err
		}
		r.Expired = !b.holder.spend(b.h, b.charges) || b.h.short(b.now)
	}
	if err := b.commit(r); err != nil {
		return err
	}
	b.count()
	return nil
}

// count enters the changes in the statistics of the MDT and of their jobs.
func (b *batch) count() {
	now, stored := b.h.o.Clock(), 0
	each := now.Sub(time.Unix(b.now.Sec, int64(b.now.Nsec))).Microseconds() / int64(max(len(b.request.Changes), 1))
	for _, c := range b.request.Changes {
		job, kind := b.request.Callers[c.Caller].Job, wire.ChangeKind(c.Kind)
		if op, counts := jobOpOf(c); counts && len(job) > 0 {
			b.h.jobs.Add(job, op, each, now)
		}
		if kind == wire.ChangeAppend || kind == wire.ChangeCreate && c.Mode&attr.TypeMask == attr.TypeFile {
			b.h.countBytes(job, jobWriteBytes, cmp.Or(len(c.Value), int(c.VoidBytes)), b.now)
			b.h.stats.writeBytes.Add(int64(len(c.Value)))
		}
		if !c.Void {
			stored++
		}
	}
	b.h.delegations.batches.Inc()
	b.h.delegations.changes.Add(int64(stored))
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
