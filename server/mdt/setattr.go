package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
)

// setattr changes attributes as notify_change of Linux does. A new size is only noted: the client that asks becomes a writer,
// cuts the objects and reports.
func (q *request) setattr() error {
	m := &q.req.setattr
	f, err := q.decodeFor(m)
	if err != nil {
		return err
	}
	a := &q.req.setAttrs
	if err := wire.Attr(m.Attr, a); err != nil {
		return err
	}
	valid := attr.Valid(m.Valid)
	room := mdop.Normal
	if valid.Has(attr.ValidSize) {
		room = mdop.Writing
	}
	if err := q.admit(m.Cancels, room); err != nil {
		return err
	}
	if valid.Has(attr.ValidSize) {
		if err := q.h.suspects.beforeWrite(q.ctx(), &q.op, f); err != nil {
			return err
		}
	}
	q.want, q.writing = q.grants.wants(m.Want, false), valid.Has(attr.ValidSize)
	n := &q.child
	bits := setattrBits(valid)
	if err := q.op.Txn.Get(f, n); err != nil {
		return err
	}
	if err := q.guard.mapOwner(a, valid, n); err != nil {
		return err
	}
	defer q.reserved.moved()
	if !q.replay.on {
		if err := q.reserved.room(q.ctx(), &q.cred, n, a, valid); err != nil {
			return err
		}
	}
	bits |= setattrTakes(n, valid)
	for deadline := (time.Time{}); ; {
		if err := q.lockSetattr(f, bits, a, valid); err != nil {
			return err
		}
		if !q.replay.on { // Then it was allowed, maybe to who had it open.
			rights := mdd.Rights{Writer: valid.Has(attr.ValidKillSuid) && q.h.opens.isWriter(f, q.xs), WriteHandle: valid.Has(attr.ValidOpenHandle) && q.xs.canWrite(f, m.Handle),
				ProjectGID: q.h.projects.Load(), TruncateErr: q.xs.knowsData(n)}
			if err := q.op.Txn.MaySetAttr(&q.cred, n, a, valid, &rights); err != nil {
				return err
			}
		}
		if valid.Has(attr.ValidSize) && !q.replay.on && q.h.textBusy(q.xs, f, posix.OTrunc) {
			q.unlockOne()
			if deadline, err = q.h.awaitText(q.ctx(), q.xs, f, posix.OTrunc, deadline); err != nil {
				return err
			}
			continue
		}
		if q.writing {
			if err := q.op.CheckWriter(n, true); err != nil { // Before readyCopies, whose change would save the record.
				return err
			}
			if again, err := q.readyCopies(q.writing); err != nil {
				return err
			} else if again {
				continue
			}
		}
		more := setattrTakes(n, valid) &^ bits
		if more == 0 {
			break
		}
		bits |= more
		q.unlockOne()
	}
	return q.publishAttrs(n, a, valid)
}

// publishAttrs makes a change that is allowed, under its locks.
func (q *request) publishAttrs(n *record.Inode, a *attr.Attr, valid attr.Valid) error {
	if err := q.op.BeginAfter(q.ctx(), n.Own); err != nil {
		return err
	}
	if valid == attr.ValidFormerMtime && !q.replay.on {
		return q.restoreMtime(n, a.Mtime)
	}
	former := q.mtimeOf(n)
	commit := (*request).commitGranted
	if valid.Has(attr.ValidSize) && q.writerAwaitsCommit(n) {
		commit = (*request).commitNewWriter
	}
	if err := q.op.Txn.SetAttr(n, a, valid); err != nil {
		return err
	}
	if valid.Has(attr.ValidSize) && !q.replay.on {
		q.h.opens.addTruncater(n, q.xs, former)
	}
	q.grants.revalidate(n)
	r := q.entryReply(n)
	if valid.Has(attr.ValidSize) {
		q.guard.ticket(r, n.FID, permit.Write)
	}
	return commit(q, r)
}

// setattrBits is what a change of attributes locks of any inode.
func setattrBits(valid attr.Valid) ldlm.Bits {
	b := ldlm.Update
	if valid.Any(attr.ValidMode | attr.ValidUID | attr.ValidGID | attr.ValidFlags | attr.ValidProjID) {
		b |= ldlm.Perm
	}
	if valid.Has(attr.ValidSize) {
		b |= mdop.WriterBits
	}
	return b
}

// setattrTakes is what it changes besides in this inode: set-uid, capabilities, the access ACL that is an xattr too.
func setattrTakes(n *record.Inode, valid attr.Valid) ldlm.Bits {
	b := ldlm.Bits(0)
	if valid.Any(attr.ValidSize | attr.ValidKillSuid | attr.ValidUID | attr.ValidGID) {
		b = contentTakes(n)
	}
	if valid.Has(attr.ValidMode) && n.HasACL {
		b |= ldlm.Xattr
	}
	return b
}

// contentTakes is what a change of a file's content or owner can take from it beside its size.
func contentTakes(n *record.Inode) ldlm.Bits {
	b := ldlm.Bits(0)
	if n.Mode&(attr.SetUID|attr.SetGID) != 0 {
		b = ldlm.Perm
	}
	if n.HasCapability() {
		b |= ldlm.Xattr
	}
	return b
}

// lockSetattr locks bits of an inode for a setattr, and reads it. A file that becomes immutable or append-only loses LAYOUT first: clients then drop
// its pages, and so write back what was stored into mappings while that is still allowed.
func (q *request) lockSetattr(f fid.FID, bits ldlm.Bits, a *attr.Attr, valid attr.Valid) error {
	if n := &q.child; !valid.Has(attr.ValidFlags) || !n.IsFile() || a.Flags&^n.Flags&attr.FlagsProtecting == 0 {
		return q.lockOne(f, ldlm.EX, bits)
	}
	q.op.Locks.Reset()
	q.op.Locks.Child(f, ldlm.EX, ldlm.Layout, false)
	q.op.Locks.Beside(f, ldlm.EX, bits)
	return q.lockNamed(f)
}
