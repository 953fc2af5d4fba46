package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// setattr changes attributes as notify_change of Linux does. A new size is only noted: the client that asks becomes a writer,
// cuts the objects and reports.
func (o *op) setattr() error {
	m := &o.req.setattr
	f, err := o.decodeFor(m)
	if err != nil {
		return err
	}
	a := &o.req.setAttrs
	if err := wire.Attr(m.Attr, a); err != nil {
		return err
	}
	valid := attr.Valid(m.Valid)
	if err := o.prepare(m.Cancels, valid.Has(attr.ValidSize)); err != nil {
		return err
	}
	if valid.Has(attr.ValidSize) {
		if err := o.h.suspects.beforeWrite(o, f); err != nil {
			return err
		}
	}
	o.want, o.writing = o.grants.wants(m.Want, false), valid.Has(attr.ValidSize)
	n := &o.child
	bits := setattrBits(valid)
	if err := o.txn.Get(f, n); err != nil {
		return err
	}
	if err := o.guard.mapOwner(a, valid, n); err != nil {
		return err
	}
	defer o.reserved.moved()
	if !o.again.on {
		if err := o.reserved.room(o.ctx(), &o.cred, n, a, valid); err != nil {
			return err
		}
	}
	bits |= setattrTakes(n, valid)
	for deadline := (time.Time{}); ; {
		if err := o.lockSetattr(f, bits, a, valid); err != nil {
			return err
		}
		if !o.again.on { // Then it was allowed, maybe to who had it open.
			rights := mdd.Rights{Writer: valid.Has(attr.ValidKillSuid) && o.h.opens.isWriter(f, o.xs), WriteHandle: valid.Has(attr.ValidOpenHandle) && o.xs.canWrite(f, m.Handle),
				ProjectGID: o.h.projects.Load(), TruncateErr: o.xs.knowsData(n)}
			if err := o.txn.MaySetAttr(&o.cred, n, a, valid, &rights); err != nil {
				return err
			}
		}
		if valid.Has(attr.ValidSize) && !o.again.on && o.h.textBusy(o.xs, f, record.OTrunc) {
			o.unlockOne()
			if deadline, err = o.h.awaitText(o.ctx(), o.xs, f, record.OTrunc, deadline); err != nil {
				return err
			}
			continue
		}
		if o.writing {
			if again, err := o.h.healing.admit(o, o.writing); err != nil {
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
		o.unlockOne()
	}
	return o.publishAttrs(n, a, valid)
}

// publishAttrs makes a change that is allowed, under its locks.
func (o *op) publishAttrs(n *record.Inode, a *attr.Attr, valid attr.Valid) error {
	if err := o.beginAfter(n.Own); err != nil {
		return err
	}
	if err := o.txn.SetAttr(n, a, valid); err != nil {
		return err
	}
	if valid.Has(attr.ValidSize) && !o.again.on {
		o.h.opens.addWriter(n.FID, o.xs, 0, n.SetattrGen)
	}
	o.grants.revalidate(n)
	r := o.entryReply(n)
	if valid.Has(attr.ValidSize) {
		o.guard.ticket(r, n.FID, permit.Write)
	}
	return o.commitGranted(r)
}

// setattrBits is what a change of attributes locks of any inode.
func setattrBits(valid attr.Valid) ldlm.Bits {
	b := ldlm.Update
	if valid.Any(attr.ValidMode | attr.ValidUID | attr.ValidGID | attr.ValidFlags | attr.ValidProjID) {
		b |= ldlm.Perm
	}
	if valid.Has(attr.ValidSize) {
		b |= opened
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
func (o *op) lockSetattr(f fid.FID, bits ldlm.Bits, a *attr.Attr, valid attr.Valid) error {
	if n := &o.child; !valid.Has(attr.ValidFlags) || !n.IsFile() || a.Flags&^n.Flags&attr.FlagsProtecting == 0 {
		return o.lockOne(f, ldlm.EX, bits)
	}
	o.locks.reset()
	o.locks.child(f, ldlm.EX, ldlm.Layout, false)
	o.locks.beside(f, ldlm.EX, bits)
	return o.lockNamed(f)
}
