package mdt

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd"
)

// lookupTries bounds how often a lookup starts over because the inode went between reading its entry and itself.
const lookupTries = 8

// lookup answers with the inode that a name leads to. It waits for no lock. A lock granted with the answer is there before
// the name is looked up for good.
func (o *op) lookup() error {
	m := &o.req.lookup
	if err := o.decodeAs(m); err != nil {
		return err
	}
	parent, err := o.fid(m.ParentSeq, m.ParentOid)
	if err != nil {
		return err
	}
	want := o.grants.wants(m.Want, true)
	for range lookupTries {
		if err := o.txn.GetDir(&o.cred, parent, &o.folder); err != nil {
			return err
		}
		if err := wire.Name(m.Name); err != nil {
			return err
		}
		d, free, err := o.txn.Lookup(parent, m.Name)
		if err != nil {
			return o.deps.notFound(parent, &free, err)
		}
		o.deps.reads(d.Stamp)
		if o.read(d.Child, &o.child, want) != nil {
			if err := o.txn.GetChild(parent, &d, &o.child); err != nil && !mdd.IsGone(err) {
				return replyDamaged(o, &d, err)
			}
			continue
		}
		if len(o.grants.granted) > 0 && o.grants.msg.grant.Bits&uint32(ldlm.Lookup) != 0 && !o.txn.LeadsTo(parent, m.Name, d.Child) {
			o.grants.ungrant()
			want = 0 // A name that moves this fast is not worth a lock.
			continue
		}
		r := o.entryReply(&o.child)
		r.Locks = o.grants.list()
		o.c.Reply = r
		return nil
	}
	return status.NotExist
}

// getattr answers with an inode's attributes and layout. It waits for no lock and needs no permission: whoever has the FID
// has looked it up.
func (o *op) getattr() error {
	m := &o.req.getattr
	if err := o.decode(m); err != nil {
		return err
	}
	var f fid.FID
	var err error
	if m.Root {
		f, err = o.guard.top()
	} else {
		f, err = o.fid(m.Seq, m.Oid)
	}
	if err != nil {
		return err
	}
	if err := o.read(f, &o.child, o.grants.wants(m.Want, false)); err != nil {
		return err
	}
	r := o.entryReply(&o.child)
	r.Locks = o.grants.list()
	o.c.Reply = r
	return nil
}

// readlink answers with a symlink's target.
func (o *op) readlink() error {
	if err := o.decodeInode(); err != nil {
		return err
	}
	if o.child.Type() != attr.TypeLink {
		return status.Invalid
	}
	o.deps.reads(o.child.Own)
	o.c.Reply = o.entryReply(&o.child)
	return nil
}

// lockOne locks bits of one inode, grants what the client would like of it (o.want), and reads it.
func (o *op) lockOne(f fid.FID, m ldlm.Mode, b ldlm.Bits) error {
	o.locks.reset()
	o.locks.child(f, m, b, false)
	if m == ldlm.EX && b&ldlm.Update != 0 && !o.locks.try(o.ctx()) && o.txn.Get(f, &o.child) == nil {
		o.deps.foresee(o.child.Own)
	}
	return o.lockNamed(f)
}

// lockLayout is lockOne for a change of a file's layout: LAYOUT is locked EX, and then UPDATE and OPEN. Clients wait for LAYOUT while they
// keep UPDATE, so nobody may wait for both at once. With data DOM comes between them.
func (o *op) lockLayout(f fid.FID, data bool) error {
	o.locks.reset()
	o.locks.child(f, ldlm.EX, ldlm.Layout, false)
	if data {
		o.locks.data(f)
	}
	o.locks.beside(f, ldlm.EX, opened)
	return o.lockNamed(f)
}

func (o *op) lockNamed(f fid.FID) error {
	if err := o.lockAll(); err != nil {
		return err
	}
	o.grants.grant(f, o.likely(f, o.want), &o.grants.msg.grant)
	return o.txn.Get(f, &o.child)
}

// likely leaves UPDATE out where grants.revalidate is going to find that the client may not have it: all would go with it.
func (o *op) likely(f fid.FID, want ldlm.Bits) ldlm.Bits {
	want = o.grants.withoutWriters(f, want)
	if n := &o.other; want&ldlm.Update != 0 && o.txn.Get(f, n) == nil && !o.grants.mayUpdate(n) && !(n.IsFile() && o.writing) {
		want &^= ldlm.Update
	}
	return want
}

// unlockOne undoes lockOne, to begin again with more bits.
func (o *op) unlockOne() {
	if len(o.grants.granted) > 0 {
		o.grants.ungrant()
	}
	o.locks.release()
}
