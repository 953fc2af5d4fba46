package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// unlink removes a name, of a folder if rmdir asks for it.
func (o *op) unlink() error {
	m := &o.req.unlink
	if err := o.decodeAs(m); err != nil {
		return err
	}
	parent, err := o.fid(m.ParentSeq, m.ParentOid)
	if err != nil {
		return err
	}
	keep := &o.rep.unlink.Trash // A replay has that of its first run.
	if !o.again.on {
		*keep = o.h.trash.enabled.Load()
		if *keep && m.RemoverOmitted {
			return status.Again
		}
	}
	if err = o.prepare(m.Cancels, !*keep); *keep && errors.Is(err, store.ErrNoSpace) { // On a full MDT an unlink has to make room.
		*keep, err = false, o.throttle(true)
	}
	if err != nil {
		return err
	}
	return o.retry(func() (bool, error) { return o.tryUnlink(m, parent) })
}

// victim finds what a name to remove leads to and checks that the caller may remove it.
func (o *op) victim(m *wirepb.UnlinkRequest, parent fid.FID) (record.Dirent, error) {
	if err := o.txn.GetDir(&o.cred, parent, &o.folder); err != nil {
		return record.Dirent{}, err
	}
	if err := wire.Name(m.Name); err != nil {
		return record.Dirent{}, err
	}
	d, _, err := o.txn.Lookup(parent, m.Name)
	if err != nil {
		return record.Dirent{}, err
	}
	if err := o.txn.GetVictim(&o.folder, &d, &o.child); err != nil {
		return record.Dirent{}, err
	}
	if err := record.MayDelete(&o.cred, &o.folder, &o.child, m.Rmdir); err != nil {
		return record.Dirent{}, err
	}
	if m.Rmdir && o.child.Entries > 0 {
		return record.Dirent{}, status.NotEmpty
	}
	return d, nil
}

// tryUnlink makes one attempt; again says that the name led elsewhere once it was locked, or a lock was busy.
func (o *op) tryUnlink(m *wirepb.UnlinkRequest, parent fid.FID) (again bool, err error) {
	before, err := o.victim(m, parent)
	if mdd.IsGone(err) {
		return o.goneBehind(parent)
	}
	if err != nil {
		return false, err
	}
	o.deps.foresee(o.folder.Own, before.Stamp, o.child.Own)
	o.locks.reset()
	o.locks.folder(parent, ldlm.CW)
	o.locks.name(parent, o.h.ns.Key.Hash(m.Name))
	o.locks.child(before.Child, ldlm.EX, lostName(&o.child), m.Rmdir)
	if ok, err := o.acquire(); !ok {
		return true, err
	}
	o.locks.mark(parent)
	d, err := o.victim(m, parent)
	if err != nil {
		return false, err
	}
	if d.Child != before.Child {
		return true, nil
	}
	return false, o.publishUnlink(&d)
}

// lostName is the bits of an inode that go with one of its names: with the last one all but DOM, which is called back
// when the inode has ended.
func lostName(n *record.Inode) ldlm.Bits {
	if n.IsDir() || n.Nlink <= 1 {
		return ldlm.Full &^ ldlm.DOM
	}
	return takenName
}

// goneBehind decides after a Stale without locks whether one of the folders is gone (then that is the answer) or a name's
// inode went between reading the entry and itself (then the operation starts over).
func (o *op) goneBehind(folders ...fid.FID) (again bool, err error) {
	for _, f := range folders {
		if err := o.txn.Get(f, &o.folder); err != nil {
			return false, err
		}
	}
	return true, nil
}

// publishUnlink removes the entry d of o.folder that leads to o.child.
func (o *op) publishUnlink(d *record.Dirent) error {
	folder, n := &o.folder, &o.child
	o.deps.add(folder.Own)
	o.deps.add(d.Stamp)
	o.deps.add(n.Own)
	if n.IsDir() {
		o.deps.add(n.Content)
	}
	if err := o.beginAfter(); err != nil {
		return err
	}
	o.h.closeCached(o.xs, n.FID, o.req.unlink.Close)
	if o.rep.unlink.Trash {
		o.h.trash.receive(&o.txn.Origin, o.req.unlink.Caller, o.req.unlink.Remover)
	}
	if err := o.txn.Unlink(folder, n, d, o.mayBeOpen(n.FID)); err != nil {
		return err
	}
	r := &o.rep.unlink
	o.putAttr(&o.rep.attr, n)
	o.h.trash.keepWriting(&o.rep.attr, n)
	o.putAttr(&o.rep.parent, folder)
	r.Attr, r.Parent = &o.rep.attr, &o.rep.parent
	if err := o.commit(r); err != nil {
		return err
	}
	if o.settle(folder, &o.rep.parent) {
		o.resend(r)
	}
	return nil
}
