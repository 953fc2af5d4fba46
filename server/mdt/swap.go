package mdt

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// swapLayouts exchanges the objects of two files and their bytes on the MDT, and with them what they know of their sizes. Names, owners and times stay. While it has LAYOUT of both, no
// client has a call under way that uses the old objects, nor data that it has not written back.
func (o *op) swapLayouts() error {
	m := &o.req.swap
	if err := o.decode(m); err != nil {
		return err
	}
	f, err := o.relayout(&relayout{m.Caller, m.Seq, m.Oid, nil, m.Cancels, m.Want, false})
	if err != nil {
		return err
	}
	g, err := o.fid(m.OtherSeq, m.OtherOid)
	if err != nil {
		return err
	}
	if f == g {
		return status.Errorf(status.Invalid, "mdt: a file has no objects to exchange with itself")
	}
	o.locks.reset()
	o.locks.child(f, ldlm.EX, ldlm.Layout, false)
	o.locks.child(g, ldlm.EX, ldlm.Layout, false)
	o.locks.data(f)
	o.locks.data(g)
	o.locks.beside(f, ldlm.EX, opened)
	o.locks.beside(g, ldlm.EX, opened)
	if err := o.lockNamed(f); err != nil {
		return err
	}
	if err := o.txn.Get(g, &o.to); err != nil {
		return err
	}
	if err := o.maySwap(&o.child, &o.to); err != nil {
		return err
	}
	if p := &o.layouts; !o.again.on {
		if err := p.beforeSwap(&o.child, &o.to); err != nil {
			return err
		}
		if err := p.writtenBack(o.ctx(), &o.child, &o.to, m.Check, m.Version); err != nil {
			return err
		}
		o.h.healing.place(o.ctx(), &o.to, &o.child)
		o.h.healing.place(o.ctx(), &o.child, &o.to)
	}
	if err := o.beginAfter(o.child.Own, o.to.Own); err != nil {
		return err
	}
	err = o.txn.SwapLayouts(&o.child, &o.to)
	// A writer of either file has counted bytes that are the other one's now, so its reports are not the whole truth.
	o.h.opens.taint(f)
	o.h.opens.taint(g)
	if err != nil {
		return err
	}
	o.grants.revalidate(&o.child)
	if err := o.commitGranted(o.entryReply(&o.child)); err != nil {
		return err
	}
	o.h.opens.swapped(record.Stamp{Transno: store.Transno(o.c.Transno), Client: o.client}, f, g)
	if !layout.IsUnsettled(o.child.Layout) && !layout.IsUnsettled(o.to.Layout) {
		return nil
	}
	o.h.healing.periods.doubt(f) // What is known of either file's unsettled period was true of other objects.
	o.h.healing.periods.doubt(g)
	return o.layouts.commitAll() // As after any change that makes copies with bytes unsettled.
}

// maySwap: who may write both files, which are one owner's: what their objects are charged to stays.
func (o *op) maySwap(a, b *record.Inode) error {
	for _, n := range [...]*record.Inode{a, b} {
		switch {
		case n.IsDir():
			return status.IsDir
		case !n.IsFile():
			return status.Invalid
		case n.Flags&(attr.FlagAppend|attr.FlagImmutable) != 0:
			return status.Perm
		case !o.again.on && o.guard.policy.Confined() && o.xs.holds(n.FID)&permit.Read == 0 && !record.IsOwner(&o.cred, n) && record.Permission(&o.cred, n, record.Read) != nil:
			return status.Access // Its bytes could be read in the other file.
		case o.again.on || o.h.opens.isWriter(n.FID, o.xs):
			continue
		}
		if err := record.Permission(&o.cred, n, record.Write); err != nil {
			return err
		}
	}
	if mdd.OwnerOf(a) != mdd.OwnerOf(b) {
		return status.Errorf(status.Perm, "mdt: the files %v and %v do not belong to the same user, group and project", a.FID, b.FID)
	}
	return nil
}

// versionWait bounds how long a file stays locked while its OSTs are asked for its data version.
const versionWait = 10 * time.Second

// writtenBack has the OSTs call in what clients have written to either file and not sent yet: who had an OST away gave LAYOUT back with such data, and who lost
// it with an earlier start of this target was not asked. With check it refuses to go on when the first file's data is not of the version that its client has seen.
// Only this operation asks OSTs while it has a lock: the answer counts as long as nobody can write.
func (p *layoutPlan) writtenBack(ctx context.Context, a, b *record.Inode, check bool, version uint64) error {
	now, err := p.dataVersion(ctx, a)
	if err != nil {
		return err
	}
	if check && now != version {
		return status.Errorf(status.Again, "mdt: %v was written meanwhile: its data version is %d, not %d", a.FID, now, version)
	}
	_, err = p.dataVersion(ctx, b)
	return err
}

// dataVersion asks the OSTs for the data version of a file, and adds that of its bytes here.
func (p *layoutPlan) dataVersion(ctx context.Context, n *record.Inode) (uint64, error) {
	if err := n.DecodeLayout(&p.tmpl); err != nil {
		return 0, err
	}
	p.txn.Env.WillWait()
	ctx, cancel := context.WithTimeout(ctx, versionWait)
	defer cancel()
	now, err := p.h.o.Objects.Version(ctx, &p.tmpl)
	if err != nil {
		return 0, fmt.Errorf("mdt: data version of %v: %w", n.FID, err)
	}
	if n.OnMDT() > 0 {
		now += n.Data().Version
	}
	return now, nil
}
