package mdt

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

func (o *op) getxattr() error {
	m := &o.req.xattr
	f, err := o.decodeFor(m)
	if err != nil {
		return err
	}
	n := &o.child
	if err := o.read(f, n, o.grants.wants(m.Want, false)); err != nil {
		return err
	}
	k, err := record.ClassOf(m.Name)
	if err != nil {
		return err
	}
	if err := record.MayXattr(&o.cred, n, k, record.Read); err != nil {
		return err
	}
	value, err := o.txn.GetXattr(n, k, m.Name)
	if err != nil {
		return err
	}
	if k.IsACL() {
		value = o.guard.showACL(value)
	}
	o.xattrReply(value)
	return nil
}

func (o *op) xattrReply(value []byte) {
	r := &o.rep.xattr
	r.Value, r.Attr, r.Locks, r.Recovery = value, nil, o.grants.list(), nil
	o.c.Reply = r
}

// listxattr lists the names that the caller may see, each ended by NUL.
func (o *op) listxattr() error {
	m := &o.req.xattr
	f, err := o.decodeFor(m)
	if err != nil {
		return err
	}
	if err := o.read(f, &o.child, o.grants.wants(m.Want, false)); err != nil {
		return err
	}
	list, err := o.txn.ListXattrs(&o.cred, &o.child)
	if err == nil {
		o.xattrReply(list)
	}
	return err
}

// changeXattr does SETXATTR and REMOVEXATTR. A removal may use the last of the device.
func (o *op) changeXattr() error {
	m, removes := &o.req.xattr, o.c.Header.Op == wire.OpRemovexattr
	switch err := o.decodeAs(m); {
	case err != nil:
		return err
	case !removes && len(m.Value) > attr.XattrValueMax:
		return status.TooBig
	case !removes && m.Flags&^(attr.XattrFlagCreate|attr.XattrFlagReplace) != 0:
		return status.Invalid
	}
	f, err := o.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	k, err := record.ClassOf(m.Name)
	if err != nil {
		return err
	}
	if err := o.prepare(m.Cancels, removes); err != nil {
		return err
	}
	n, bits := &o.child, ldlm.Xattr|ldlm.Update
	if k.IsACL() {
		bits |= ldlm.Perm
	}
	if err := o.lockOne(f, ldlm.EX, bits); err != nil {
		return err
	}
	if err := record.MayXattr(&o.cred, n, k, record.Write); err != nil {
		return err
	}
	o.beginTx()
	if removes {
		err = o.txn.RemoveXattr(n, k, m.Name)
	} else if err = o.guard.takeACL(k, m.Value); err == nil {
		err = o.txn.SetXattr(n, k, m.Name, m.Value, m.Flags)
	}
	if err != nil {
		return err
	}
	o.deps.add(n.Own)
	if k == record.ClassDefaultACL && n.IsDir() {
		o.deps.add(n.Content)
	}
	if err := o.deps.agree(); err != nil {
		return err
	}
	o.txn.PutXattrs(n, m.Name)
	r := &o.rep.xattr
	o.putAttr(&o.rep.attr, n)
	r.Value, r.Attr, r.Locks = nil, &o.rep.attr, nil
	return o.commit(r)
}
