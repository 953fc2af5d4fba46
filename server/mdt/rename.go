package mdt

import (
	"cmp"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/store"
)

// rename moves, replaces or exchanges names, as renameat2(2) does.
func (o *op) rename() error {
	m := &o.req.rename
	if err := o.decodeAs(m); err != nil {
		return err
	}
	r := &o.move
	*r = mdd.Rename{FromName: m.FromName, ToName: m.ToName, Flags: m.Flags, Project: m.Caller.Project}
	var err error
	if r.From, err = o.fid(m.FromSeq, m.FromOid); err != nil {
		return err
	}
	if r.To, err = o.fid(m.ToSeq, m.ToOid); err != nil {
		return err
	}
	if m.Flags&^(mdd.RenameNoReplace|mdd.RenameExchange|mdd.RenameWhiteout) != 0 || r.Exchange() && m.Flags != mdd.RenameExchange {
		return status.Invalid
	}
	if err := cmp.Or(wire.Name(m.FromName), wire.Name(m.ToName)); err != nil {
		return err
	}
	if err := o.prepare(m.Cancels, false); err != nil {
		return err
	}
	if !o.again.on { // A replay has that of its first run.
		o.rep.rename.Trash = o.h.trash.enabled.Load()
	}
	attempt := func() (bool, error) { return o.tryRename(r) }
	if m.Flags&mdd.RenameWhiteout == 0 {
		return o.retry(attempt)
	}
	if r.Whiteout, err = anyFID(m.WhiteoutSeq, m.WhiteoutOid); err != nil {
		return err
	}
	claimed, err := o.xs.claim(r.Whiteout, o.again.on)
	if err != nil {
		return err
	}
	if err := o.retry(attempt); err != nil {
		claimed.unclaim(r.Whiteout)
		return err
	}
	return nil
}

// tryRename makes one attempt; again says that a name led elsewhere once it was locked, or a lock was busy.
func (o *op) tryRename(r *mdd.Rename) (again bool, err error) {
	o.locks.reset()
	o.deps.above = 0
	if err := o.txn.ReadRename(&o.cred, r); err != nil {
		if mdd.IsGone(err) {
			return o.goneBehind(r.From, r.To)
		}
		return false, err
	}
	source, target, had := r.Source.Child, r.Target.Child, r.HasTarget
	moves := r.MovesDir()
	if o.deps.foresee(r.Source.Stamp, r.Moved.Own); had {
		o.deps.foresee(r.Target.Stamp, r.Other.Own)
	}
	if err := o.lockFolders(r, moves); err != nil {
		return false, err
	}
	o.locks.name(r.From, o.h.ns.Key.Hash(r.FromName))
	o.locks.name(r.To, o.h.ns.Key.Hash(r.ToName))
	o.locks.child(source, ldlm.EX, ldlm.Lookup|ldlm.Update, r.Moved.IsDir())
	if had {
		bits := lostName(&r.Other)
		if r.Exchange() {
			bits = ldlm.Lookup | ldlm.Update
		}
		o.locks.child(target, ldlm.EX, bits, r.Other.IsDir())
	}
	if ok, err := o.acquire(); !ok {
		return true, err
	}
	o.locks.mark(r.From)
	o.locks.mark(r.To)
	if err := o.txn.ReadRename(&o.cred, r); err != nil {
		return false, err
	}
	if r.Source.Child != source || r.HasTarget != had || r.Target.Child != target {
		return true, nil
	}
	if r.SameInode() {
		o.beginTx()
		return false, o.commit(o.renameReply(r))
	}
	if err := r.Check(&o.cred); err != nil {
		return false, err
	}
	o.deps.addRename(r, moves)
	if err := o.deps.agree(); err != nil {
		return false, err
	}
	return false, o.publishRename(r)
}

// lockFolders names the folders' locks, in their order. Two folders need the rename lock first: under it nobody's place
// in the tree changes, so that the walks see who is whose ancestor.
func (o *op) lockFolders(r *mdd.Rename, moves bool) error {
	if !r.Cross() {
		o.locks.folder(r.From, ldlm.CW)
		return nil
	}
	mode := ldlm.CW
	if moves {
		mode = ldlm.EX
	}
	o.locks.rename(mode)
	if err := o.lockAll(); err != nil {
		return err
	}
	o.locks.folder(r.From, ldlm.CW)
	o.locks.folder(r.To, ldlm.CW)
	ancestor, err := o.txn.CheckAncestry(r, o.deps.walked)
	if err == nil && !ancestor.IsZero() {
		o.locks.ancestor(ancestor)
	}
	return err
}

// publishRename builds and publishes the change.
func (o *op) publishRename(r *mdd.Rename) error {
	o.beginTx()
	if r.HasTarget && !r.Exchange() {
		o.h.closeCached(o.xs, r.Other.FID, o.req.rename.Close)
	}
	if o.rep.rename.Trash {
		o.h.trash.receive(&o.txn.Origin, o.req.rename.Caller, o.req.rename.Remover)
		o.txn.Remover.Temporary = true
	}
	if err := o.txn.Rename(r, r.HasTarget && o.mayBeOpen(r.Other.FID)); err != nil {
		return err
	}
	m := o.renameReply(r)
	if err := o.commit(m); err != nil {
		return err
	}
	o.h.sharing.finished(o.client, store.Transno(o.c.Transno))
	again := o.settle(&r.FromDir, &o.rep.parent)
	if r.Cross() {
		again = o.settle(r.ToDir(), &o.rep.parent2) || again
	} else {
		o.putAttr(&o.rep.parent2, &r.FromDir)
	}
	if again {
		o.resend(m)
	}
	return nil
}

// renameReply fills the reply from the inodes as they are now.
func (o *op) renameReply(r *mdd.Rename) *wirepb.RenameReply {
	m := &o.rep.rename
	o.putAttr(&o.rep.attr, &r.Moved)
	o.putAttr(&o.rep.parent, &r.FromDir)
	o.putAttr(&o.rep.parent2, r.ToDir())
	m.Moved, m.Target = &o.rep.attr, nil
	m.FromParent, m.ToParent = &o.rep.parent, &o.rep.parent2
	if r.HasTarget {
		o.putAttr(&o.rep.attr2, &r.Other)
		o.h.trash.keepWriting(&o.rep.attr2, &r.Other)
		m.Target = &o.rep.attr2
	}
	return m
}
