package mdt

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
)

// link gives an inode one more name.
func (o *op) link() error {
	m := &o.req.link
	f, err := o.decodeFor(m)
	if err != nil {
		return err
	}
	parent, err := o.fid(m.ParentSeq, m.ParentOid)
	if err != nil {
		return err
	}
	if err := wire.Name(m.Name); err != nil {
		return err
	}
	if err := o.prepare(m.Cancels, false); err != nil {
		return err
	}
	o.locks.reset()
	o.locks.folder(parent, ldlm.CW)
	o.locks.name(parent, o.h.ns.Key.Hash(m.Name))
	o.locks.child(f, ldlm.EX, ldlm.Update, false)
	if err := o.lockAll(); err != nil {
		return err
	}
	return o.linkLocked(m, parent, f)
}

func (o *op) linkLocked(m *wirepb.LinkRequest, parent, f fid.FID) error {
	folder, n := &o.folder, &o.child
	o.locks.mark(parent)
	if err := o.txn.GetDir(&o.cred, parent, folder); err != nil {
		return err
	}
	free, err := o.txn.FreeSlot(parent, m.Name)
	if err != nil {
		return err
	}
	if err := o.txn.Get(f, n); err != nil {
		return err
	}
	if err := mdd.MayLink(&o.cred, folder, n); err != nil {
		return err
	}
	o.deps.add(folder.Own)
	o.deps.absent(parent, &free)
	if err := o.beginAfter(n.Own); err != nil {
		return err
	}
	if err := o.txn.AddLink(folder, n, m.Name, &free); err != nil {
		return err
	}
	return o.commitEntry(o.entryReply(n), folder)
}
