package mdt

import (
	"bytes"
	"cmp"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/osp"
)

// layoutIntent gives the components of a file that a client is about to write their objects. These are reserved before the file is locked; if its
// layout has changed until it is, they go back and the next attempt looks again what is missing. With nothing missing the answer is the file as it is,
// and no lock is called back for it.
func (q *request) layoutIntent() error {
	m := &q.req.intent
	f, err := q.decodeFor(m)
	if err != nil {
		return err
	}
	if err := q.admit(m.Cancels, mdop.Normal); err != nil {
		return err
	}
	q.want = q.grants.wants(m.Want, false)
	if q.replay.on {
		_, err := q.instantiate(f, nil)
		return err
	}
	for {
		if err := q.read(f, &q.child, q.want); err != nil {
			return err
		}
		missing, changes, err := q.missing(&q.child, extent.Extent{Start: m.Start, End: m.End})
		if err != nil {
			return err
		}
		if !changes {
			return q.unchanged(&q.child)
		}
		q.unlockOne()
		objects, err := q.layouts.reserveMissing(missing, f)
		if err != nil {
			return err
		}
		done, err := q.instantiate(f, objects)
		if done && err == nil {
			objects.Release()
			return nil
		}
		objects.Cancel()
		if err != nil {
			return err
		}
		q.unlockOne()
		q.h.ops.Restarts.Inc()
	}
}

// missing reads n's layout into q.layouts.wish, stretches it for a write to e, and tells which components that overlap e have no objects then, and whether there is
// anything to do. Whoever writes the file already may ask; who does not needs permission to.
func (q *request) missing(n *record.Inode, e extent.Extent) (p layout.Places, changes bool, err error) {
	if !n.IsFile() {
		return 0, false, status.Errorf(status.Invalid, "mdt: only files have objects")
	}
	if !q.h.opens.isWriter(n.FID, q.xs) {
		if q.guard.frozen() {
			return 0, false, status.ReadOnly
		}
		if err := posix.Permission(&q.cred, n.Posix(), posix.Write); err != nil {
			return 0, false, err
		}
	}
	if err := cmp.Or(q.layouts.refuseOld(n.FID, layout.IsMirrored(n.Layout)), n.DecodeLayout(&q.layouts.wish)); err != nil {
		return 0, false, err
	}
	stretched := q.layouts.wish.Stretch(e, q.h.o.Objects.HasRoom)
	p = q.layouts.wish.Missing(e)
	return p, stretched || p != 0, nil
}

// unchanged answers a request that might have changed n, and had no need to.
func (q *request) unchanged(n *record.Inode) error {
	if err := q.op.Deps.AgreeReads(q.ctx()); err != nil {
		return err
	}
	q.op.Begin()
	return q.commitGranted(q.entryReply(n))
}

// instantiate puts objects into the layout of q.child, which they were reserved for; nil for a replay, which has those of then. It is not done when the
// layout is another one by now.
func (q *request) instantiate(f fid.FID, objects *osp.Allocation) (done bool, err error) {
	n := &q.child
	was := n.Layout
	q.op.Locks.Reset()
	q.op.Locks.Child(f, ldlm.EX, ldlm.Layout, false)
	q.op.Locks.Beside(f, ldlm.CR, ldlm.Update) // Nothing changes that UPDATE covers, but nobody else may put the record.
	if !q.replay.on && (n.OnMDT() > 0 || layout.IsMirrored(was)) {
		q.op.Locks.Beside(f, ldlm.CW, ldlm.Open) // Nor may who brings data, settles or fails a copy, and has UPDATE in the same mode.
	}
	if err := q.lockNamed(f); err != nil {
		return false, err
	}
	if !q.replay.on && !bytes.Equal(was, n.Layout) {
		return false, nil
	}
	if err := q.op.BeginAfter(q.ctx(), n.Own); err != nil {
		return false, err
	}
	encoded, err := q.layouts.fill(objects, (*layout.Layout).Change)
	if err != nil {
		return false, err
	}
	q.op.Txn.SetLayout(n, encoded)
	if n.State&record.StateChowned != 0 { // Else the first write tells the new objects whose they are.
		q.op.Txn.ChownObjects(n, &q.layouts.tmpl)
	}
	if err := q.commitLayout(n); err != nil || q.layouts.wish.Unsettled || !q.layouts.wish.HasCopies() {
		return true, err
	}
	return true, q.layouts.commitAll() // Copies with bytes have become unsettled, and no crash may take that back once they are written.
}
