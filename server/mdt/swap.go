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
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/store"
)

// swapLayouts exchanges the objects of two files and their bytes on the MDT, and with them what they know of their sizes. Names, owners and times stay. While it has LAYOUT of both, no
// client has a call under way that uses the old objects, nor data that it has not written back.
func (q *request) swapLayouts() error {
	m := &q.req.swap
	if err := q.decode(m); err != nil {
		return err
	}
	f, err := q.relayout(&relayout{m.Caller, m.Seq, m.Oid, nil, m.Cancels, m.Want, false})
	if err != nil {
		return err
	}
	g, err := q.fid(m.OtherSeq, m.OtherOid)
	if err != nil {
		return err
	}
	if f == g {
		return status.Errorf(status.Invalid, "mdt: a file has no objects to exchange with itself")
	}
	q.op.Locks.Reset()
	q.op.Locks.Child(f, ldlm.EX, ldlm.Layout, false)
	q.op.Locks.Child(g, ldlm.EX, ldlm.Layout, false)
	q.op.Locks.Data(f)
	q.op.Locks.Data(g)
	q.op.Locks.Beside(f, ldlm.EX, mdop.WriterBits)
	q.op.Locks.Beside(g, ldlm.EX, mdop.WriterBits)
	if err := q.lockNamed(f); err != nil {
		return err
	}
	if err := q.op.Txn.Get(g, &q.to); err != nil {
		return err
	}
	if err := q.maySwap(&q.child, &q.to); err != nil {
		return err
	}
	if p := &q.layouts; !q.replay.on {
		if err := p.beforeSwap(&q.child, &q.to); err != nil {
			return err
		}
		if err := p.writtenBack(q.ctx(), &q.child, &q.to, m.Check, m.Version); err != nil {
			return err
		}
		q.h.healing.Place(q.ctx(), &q.to, &q.child)
		q.h.healing.Place(q.ctx(), &q.child, &q.to)
	}
	if err := q.op.BeginAfter(q.ctx(), q.child.Own, q.to.Own); err != nil {
		return err
	}
	endsValidSize := q.child.SizeValid != q.to.SizeValid && (q.writerAwaitsCommit(&q.child) || q.writerAwaitsCommit(&q.to))
	err = q.op.Txn.SwapLayouts(&q.child, &q.to)
	// A writer of either file has counted bytes that are the other one's now, so its reports are not the whole truth.
	q.h.opens.taint(f)
	q.h.opens.taint(g)
	if err != nil {
		return err
	}
	q.grants.revalidate(&q.child)
	if err := q.commitGranted(q.entryReply(&q.child)); err != nil {
		return err
	}
	q.h.opens.swapped(record.Stamp{Transno: store.Transno(q.c.Transno), Client: q.op.By.Client}, f, g)
	if !layout.IsUnsettled(q.child.Layout) && !layout.IsUnsettled(q.to.Layout) {
		if endsValidSize { // The writer of one file now writes the other's objects: see commitNewWriter.
			return q.layouts.commitAll()
		}
		return nil
	}
	q.h.periods.NeedVerification(f) // What is known of either file's unsettled period was true of other objects.
	q.h.periods.NeedVerification(g)
	return q.layouts.commitAll() // As after any change that makes copies with bytes unsettled.
}

// maySwap: who may write both files, which are one owner's: what their objects are charged to stays.
func (q *request) maySwap(a, b *record.Inode) error {
	for _, n := range [...]*record.Inode{a, b} {
		switch {
		case n.IsDir():
			return status.IsDir
		case !n.IsFile():
			return status.Invalid
		case n.Flags&(attr.FlagAppend|attr.FlagImmutable) != 0:
			return status.Perm
		case !q.replay.on && q.guard.policy.Confined() && q.xs.holds(n.FID)&permit.Read == 0 && !posix.IsOwner(&q.cred, n.Posix()) && posix.Permission(&q.cred, n.Posix(), posix.Read) != nil:
			return status.Access // Its bytes could be read in the other file.
		case q.replay.on || q.h.opens.isWriter(n.FID, q.xs):
			continue
		}
		if err := posix.Permission(&q.cred, n.Posix(), posix.Write); err != nil {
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
