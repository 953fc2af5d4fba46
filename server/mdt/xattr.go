package mdt

import (
	"strings"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// decodeXattr reads an xattr request and the FID in it is checked.
func (o *op) decodeXattr() (*wirepb.XattrRequest, error) {
	m := &o.req.xattr
	if err := o.decode(m); err != nil {
		return nil, err
	}
	return m, o.as(m.Caller)
}

func (o *op) getxattr() error {
	m, err := o.decodeXattr()
	if err != nil {
		return err
	}
	f, err := o.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	n := &o.child
	if err := o.read(f, n, o.wants(m.Want, false)); err != nil {
		return err
	}
	k, err := record.ClassOf(m.Name)
	if err != nil {
		return err
	}
	if err := record.MayXattr(&o.cred, n, k, record.Read); err != nil {
		return err
	}
	var value []byte
	switch k {
	case record.ClassACL:
		value = n.ACL
	case record.ClassDefaultACL:
		value = n.DefaultACL
	default:
		x, err := n.Xattrs.Find(m.Name)
		if err != nil {
			return err
		}
		if value, err = o.xattrValue(f, &x); err != nil {
			return err
		}
		o.xattrReply(value, nil)
		return nil
	}
	if len(value) == 0 {
		return status.NoData
	}
	o.xattrReply(o.showACL(value), nil)
	return nil
}

func (o *op) xattrReply(value []byte, n *record.Inode) {
	r := &o.rep.xattr
	r.Value, r.Attr, r.Locks, r.Recovery = value, nil, o.grants(), nil
	if n != nil {
		o.putAttr(&o.rep.attr, n)
		r.Attr = &o.rep.attr
	}
	o.c.Reply = r
}

// listxattr lists the names that the caller may see, each ended by NUL.
func (o *op) listxattr() error {
	m, err := o.decodeXattr()
	if err != nil {
		return err
	}
	f, err := o.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	n := &o.child
	if err := o.read(f, n, o.wants(m.Want, false)); err != nil {
		return err
	}
	list := o.e.Alloc(len(n.Xattrs) + len(attr.XattrACLAccess) + len(attr.XattrACLDefault) + 2)[:0]
	for x, err := range n.Xattrs.All {
		if err != nil {
			return err
		}
		if o.cred.Root() || !strings.HasPrefix(string(x.Name), attr.XattrTrusted) {
			list = append(append(list, x.Name...), 0)
		}
	}
	if len(n.ACL) > 0 {
		list = append(append(list, attr.XattrACLAccess...), 0)
	}
	if len(n.DefaultACL) > 0 {
		list = append(append(list, attr.XattrACLDefault...), 0)
	}
	o.xattrReply(list, nil)
	return nil
}

func (o *op) setxattr() error {
	m, err := o.decodeXattr()
	if err != nil {
		return err
	}
	if len(m.Value) > attr.XattrValueMax {
		return status.TooBig
	}
	if m.Flags&^(attr.XattrFlagCreate|attr.XattrFlagReplace) != 0 {
		return status.Invalid
	}
	return o.changeXattr(m, func(k record.XattrClass) error {
		switch k {
		case record.ClassACL:
			return o.setACL(&o.child, m.Value)
		case record.ClassDefaultACL:
			return o.setDefaultACL(&o.child, m.Value)
		}
		return o.setStored(&o.child, m)
	}, false)
}

func (o *op) removexattr() error {
	m, err := o.decodeXattr()
	if err != nil {
		return err
	}
	return o.changeXattr(m, func(k record.XattrClass) error {
		switch k {
		case record.ClassACL:
			return o.setACL(&o.child, nil)
		case record.ClassDefaultACL:
			return o.setDefaultACL(&o.child, nil)
		}
		return o.removeStored(&o.child, m.Name)
	}, true)
}

// changeXattr locks the inode, checks, changes and publishes. reserve lets it use the last of the device.
func (o *op) changeXattr(m *wirepb.XattrRequest, change func(record.XattrClass) error, reserve bool) error {
	f, err := o.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	k, err := record.ClassOf(m.Name)
	if err != nil {
		return err
	}
	if err := o.cancels(m.Cancels); err != nil {
		return err
	}
	if err := o.throttle(reserve); err != nil {
		return err
	}
	n := &o.child
	bits := ldlm.Xattr | ldlm.Update
	if k == record.ClassACL || k == record.ClassDefaultACL {
		bits |= ldlm.Perm
	}
	if err := o.lockOne(f, ldlm.EX, bits); err != nil {
		return err
	}
	if err := record.MayXattr(&o.cred, n, k, record.Write); err != nil {
		return err
	}
	o.beginTx()
	if err := change(k); err != nil {
		return err
	}
	o.depends(n.Own)
	if k == record.ClassDefaultACL {
		o.depends(n.Content)
	}
	if err := o.agree(); err != nil {
		return err
	}
	o.touch(n)
	o.put(n, false)
	if o.tracks(changelog.Xattr) {
		c := o.change(changelog.Xattr, f)
		c.XattrName = m.Name
		o.h.changes.Append(o.tx, o.e, &c)
	}
	r := &o.rep.xattr
	o.putAttr(&o.rep.attr, n)
	r.Value, r.Attr, r.Locks = nil, &o.rep.attr, nil
	return o.commit(r)
}

// setACL sets or, with an empty value, removes the access ACL. One that the mode can say alone becomes the mode.
func (o *op) setACL(n *record.Inode, value []byte) error {
	a, err := o.takeACL(value)
	if err != nil {
		return err
	}
	if err := record.MayACL(&o.cred, n, a, record.ClassACL); err != nil {
		return err
	}
	n.ACL, n.HasACL = nil, false
	if a == nil {
		return nil
	}
	bits, minimal := a.Mode()
	mode := n.Mode&^0o777 | bits
	if !record.KeepsSgid(&o.cred, n.GID) {
		mode &^= attr.SetGID
	}
	n.Mode = mode
	if !minimal {
		n.ACL, n.HasACL = a, true
	}
	return nil
}

// setDefaultACL sets or, with an empty value, removes a folder's default ACL.
func (o *op) setDefaultACL(n *record.Inode, value []byte) error {
	a, err := o.takeACL(value)
	if err != nil {
		return err
	}
	if err := record.MayACL(&o.cred, n, a, record.ClassDefaultACL); err != nil {
		return err
	}
	n.DefaultACL = a
	return nil
}
