package mdt

import (
	"bytes"
	"cmp"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

// layoutIntent gives the components of a file that a client is about to write their objects. These are reserved before the file is locked; if its
// layout has changed until it is, they go back and the next attempt looks again what is missing. With nothing missing the answer is the file as it is,
// and no lock is called back for it.
func (o *op) layoutIntent() error {
	m := &o.req.intent
	f, err := o.decodeFor(m)
	if err != nil {
		return err
	}
	if err := o.prepare(m.Cancels, false); err != nil {
		return err
	}
	o.want = o.grants.wants(m.Want, false)
	if o.again.on {
		_, err := o.instantiate(f, nil)
		return err
	}
	for {
		if err := o.read(f, &o.child, o.want); err != nil {
			return err
		}
		missing, changes, err := o.missing(&o.child, extent.Extent{Start: m.Start, End: m.End})
		if err != nil {
			return err
		}
		if !changes {
			return o.unchanged(&o.child)
		}
		o.unlockOne()
		objects, err := o.layouts.reserveMissing(missing, f)
		if err != nil {
			return err
		}
		done, err := o.instantiate(f, objects)
		if done && err == nil {
			objects.Release()
			return nil
		}
		objects.Cancel()
		if err != nil {
			return err
		}
		o.unlockOne()
		o.h.stats.restarts.Inc()
	}
}

// missing reads n's layout into o.layouts.wish, stretches it for a write to e, and tells which components that overlap e have no objects then, and whether there is
// anything to do. Whoever writes the file already may ask; who does not needs permission to.
func (o *op) missing(n *record.Inode, e extent.Extent) (p layout.Places, changes bool, err error) {
	if !n.IsFile() {
		return 0, false, status.Errorf(status.Invalid, "mdt: only files have objects")
	}
	if !o.h.opens.isWriter(n.FID, o.xs) {
		if o.guard.frozen() {
			return 0, false, status.ReadOnly
		}
		if err := record.Permission(&o.cred, n, record.Write); err != nil {
			return 0, false, err
		}
	}
	if err := cmp.Or(o.layouts.refuseOld(n.FID, layout.IsMirrored(n.Layout)), n.DecodeLayout(&o.layouts.wish)); err != nil {
		return 0, false, err
	}
	stretched := o.layouts.wish.Stretch(e, o.h.o.Objects.HasRoom)
	p = o.layouts.wish.Missing(e)
	return p, stretched || p != 0, nil
}

// unchanged answers a request that might have changed n, and had no need to.
func (o *op) unchanged(n *record.Inode) error {
	if err := o.deps.settled(); err != nil {
		return err
	}
	o.beginTx()
	return o.commitGranted(o.entryReply(n))
}

// instantiate puts objects into the layout of o.child, which they were reserved for; nil for a replay, which has those of then. It is not done when the
// layout is another one by now.
func (o *op) instantiate(f fid.FID, objects *osp.Allocation) (done bool, err error) {
	n := &o.child
	was := n.Layout
	o.locks.reset()
	o.locks.child(f, ldlm.EX, ldlm.Layout, false)
	o.locks.beside(f, ldlm.CR, ldlm.Update) // Nothing changes that UPDATE covers, but nobody else may put the record.
	if !o.again.on && (n.OnMDT() > 0 || layout.IsMirrored(was)) {
		o.locks.beside(f, ldlm.CW, ldlm.Open) // Nor may who brings data, settles or fails a copy, and has UPDATE in the same mode.
	}
	if err := o.lockNamed(f); err != nil {
		return false, err
	}
	if !o.again.on && !bytes.Equal(was, n.Layout) {
		return false, nil
	}
	if err := o.beginAfter(n.Own); err != nil {
		return false, err
	}
	encoded, err := o.layouts.fill(objects, (*layout.Layout).Change)
	if err != nil {
		return false, err
	}
	o.txn.SetLayout(n, encoded)
	if n.State&record.StateChowned != 0 { // Else the first write tells the new objects whose they are.
		o.txn.ChownObjects(n, &o.layouts.tmpl)
	}
	if err := o.commitLayout(n); err != nil || o.layouts.wish.Unsettled || !o.layouts.wish.HasCopies() {
		return true, err
	}
	return true, o.layouts.commitAll() // Copies with bytes have become unsettled, and no crash may take that back once they are written.
}
