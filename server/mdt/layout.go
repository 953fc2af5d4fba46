package mdt

import (
	"bytes"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

// relayout is what every request says that changes a layout. wish is the layout it is about, if there is one; frees says that it gives space back.
type relayout struct {
	caller  *wirepb.Caller
	seq     uint64
	oid     uint32
	wish    []byte
	cancels []uint64
	want    *wirepb.LockWant
	frees   bool
}

// relayout checks that, with the wish in o.layouts.wish, and does what comes before the first lock.
func (o *op) relayout(m *relayout) (fid.FID, error) {
	if err := o.as(m.caller); err != nil {
		return fid.FID{}, err
	}
	f, err := o.fid(m.seq, m.oid)
	if err != nil {
		return f, err
	}
	if err := o.layouts.wish.Decode(m.wish); err != nil {
		return f, err
	}
	if err := o.layouts.checkWish(); err != nil {
		return f, err
	}
	if err := o.grants.cancels(m.cancels); err != nil {
		return f, err
	}
	o.want = o.grants.wants(m.want, false)
	return f, o.throttle(m.frees)
}

// setLayout sets a folder's default layout, or gives a regular file that was never opened for write other objects.
func (o *op) setLayout() error {
	m := &o.req.layout
	if err := o.decode(m); err != nil {
		return err
	}
	f, err := o.relayout(&relayout{m.Caller, m.Seq, m.Oid, m.Layout, m.Cancels, m.Want, false})
	if err != nil {
		return err
	}
	n := &o.child
	if err := o.txn.Get(f, n); err != nil {
		return err
	}
	if err := o.layouts.refuseOld(f, layout.IsMirrored(n.Layout) || layout.IsMirrored(n.DefaultLayout)); err != nil {
		return err
	}
	switch n.Type() {
	case attr.TypeDir:
		return o.setDefault(f, m.Layout)
	case attr.TypeFile:
		if len(m.Layout) == 0 {
			return status.Errorf(status.Invalid, "mdt: a file's layout cannot be removed, a folder's default can")
		}
		return o.restripe(m, f)
	}
	return status.Invalid
}

// setDefault sets a folder's default layout, or removes it.
func (o *op) setDefault(f fid.FID, template []byte) error {
	n := &o.child
	if err := o.lockOne(f, ldlm.EX, ldlm.Layout|ldlm.Update); err != nil {
		return err
	}
	if err := record.MayChangeLayout(&o.cred, n); err != nil {
		return err
	}
	if err := o.beginAfter(n.Own, n.Content); err != nil {
		return err
	}
	n.DefaultLayout = template
	o.txn.Touch(n)
	if err := o.commitLayout(n); err != nil {
		return err
	}
	if f == rootFID {
		o.h.setRootDefault(template)
		o.locks.release()
		o.e.WillWait()
		o.h.delegations.termsChanged()
	}
	return nil
}

// setRootDefault keeps the root folder's default where every create finds it.
func (h *Handler) setRootDefault(template []byte) {
	if len(template) == 0 {
		h.rootDef.Store(nil)
		return
	}
	b := bytes.Clone(template)
	h.rootDef.Store(&b)
}

// restripe replaces the objects of a file that holds no byte. The new ones are reserved before the lock; the old ones are
// destroyed when the change is on disk.
func (o *op) restripe(m *wirepb.LayoutRequest, f fid.FID) error {
	if o.again.on {
		return o.restripeLocked(f, nil)
	}
	o.layouts.complete(o.layouts.mirrorsOfFile(o.child.Layout))
	objects, err := o.layouts.reserveFirst(f, true)
	if err != nil {
		return err
	}
	if err := o.restripeLocked(f, objects); err != nil {
		objects.Cancel()
		return err
	}
	objects.Release()
	return nil
}

func (o *op) restripeLocked(f fid.FID, objects *osp.Allocation) error {
	n := &o.child
	if err := o.lockLayout(f, true); err != nil {
		return err
	}
	if err := record.MayChangeLayout(&o.cred, n); err != nil {
		return err
	}
	if n.State&record.StateWritten != 0 || n.Size > 0 {
		return status.Errorf(status.Exist, "mdt: the layout of a file that was written cannot change")
	}
	if o.h.opens.count(f) > 0 {
		// Who has it open reads the old objects.
		return status.Errorf(status.Busy, "mdt: the layout of an open file cannot change")
	}
	if err := o.beginAfter(n.Own, record.Stamp{}); err != nil {
		return err
	}
	gen := uint32(1)
	if len(n.Layout) > 0 {
		if err := o.layouts.tmpl.Decode(n.Layout); err != nil {
			return err
		}
		gen = o.layouts.tmpl.Gen + 1
		o.h.o.Objects.Destroy(o.txn.Tx, o.e, &o.layouts.tmpl)
	}
	encoded, err := o.layouts.fill(objects, func(l *layout.Layout) { l.Gen = gen })
	if err != nil {
		return err
	}
	o.txn.SetLayout(n, encoded)
	o.txn.Touch(n)
	return o.commitLayout(n)
}

// commitLayout stores n after a change of its layout or default layout, and publishes.
func (o *op) commitLayout(n *record.Inode) error {
	o.txn.Put(n)
	o.txn.Log(changelog.Layout, n.FID)
	o.grants.revalidate(n)
	return o.commitGranted(o.entryReply(n))
}
