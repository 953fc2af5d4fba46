package mdt

import (
	"cmp"
	"errors"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/osp"
)

// create makes an inode of any type under a name, or under none (O_TMPFILE), and opens it if asked. With open and without
// O_EXCL a name that is there is opened instead.
func (o *op) create() error {
	m := &o.req.create
	if err := o.decodeAs(m); err != nil {
		return err
	}
	parent, err := o.fid(m.ParentSeq, m.ParentOid)
	if err != nil {
		return err
	}
	f, err := anyFID(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	if m.Caller.Project, err = o.named(nodemap.Project, m.Caller.Project); err != nil {
		return err
	}
	if err := checkCreate(m); err != nil {
		return err
	}
	if err := o.prepare(m.Cancels, false); err != nil {
		return err
	}
	if o.again.on && m.Open && !o.again.entry.Created { // It opened what was there.
		if f, err = o.fid(o.again.entry.Attr.GetSeq(), o.again.entry.Attr.GetOid()); err != nil {
			return err
		}
		return o.openFID(f, m.Flags|record.OCreat, m.Caller, nil, 0)
	}
	existing, err := o.tryCreate(m, parent, f)
	if err != nil || existing.IsZero() {
		return err
	}
	return o.openExisting(existing, m)
}

// checkCreate refuses what no create can ask for.
func checkCreate(m *wirepb.CreateRequest) error {
	kind := m.Mode & attr.TypeMask
	switch {
	case m.Mode > 0o177777:
		return status.Invalid
	case m.Tmpfile && kind != attr.TypeFile:
		return status.Invalid
	case m.Open && kind != attr.TypeFile:
		return status.Invalid
	}
	switch kind {
	case attr.TypeLink:
		if len(m.Symlink) == 0 {
			return status.NotExist
		}
		if len(m.Symlink) > attr.SymlinkMax {
			return status.NameTooLong
		}
		for _, c := range m.Symlink {
			if c == 0 {
				return status.Invalid
			}
		}
	case attr.TypeFile, attr.TypeDir, attr.TypeFifo, attr.TypeSocket, attr.TypeChar, attr.TypeBlock:
	default:
		return status.Invalid
	}
	if m.Tmpfile {
		return nil
	}
	return wire.Name(m.Name)
}

// tryCreate makes the inode. If the name is there and may be opened instead, it returns its FID and has done nothing.
func (o *op) tryCreate(m *wirepb.CreateRequest, parent, f fid.FID) (existing fid.FID, err error) {
	if err := o.txn.GetDir(&o.cred, parent, &o.folder); err != nil {
		return fid.FID{}, err
	}
	claimed, err := o.claim(f)
	if err != nil {
		return fid.FID{}, err
	}
	var objects *osp.Allocation
	if m.Mode&attr.TypeMask == attr.TypeFile && !o.again.on {
		if objects, err = o.allocate(m.Layout, &o.folder, f); err != nil {
			claimed.unclaim(f)
			return fid.FID{}, err
		}
	}
	existing, err = o.createLocked(m, parent, f, objects)
	o.locks.release()
	if err != nil || !existing.IsZero() {
		objects.Cancel()
		claimed.unclaim(f)
		return existing, err
	}
	objects.Release()
	return fid.FID{}, nil
}

// allocate reserves objects by the file's own template, or its folder's default, or the file system's.
func (o *op) allocate(template []byte, folder *record.Inode, f fid.FID) (*osp.Allocation, error) {
	if err := o.wishFor(template, folder); err != nil {
		return nil, err
	}
	return o.reserveFirst(f, len(template) > 0)
}

// wishFor decodes the template that a new file in folder follows into o.wish.
func (o *op) wishFor(template []byte, folder *record.Inode) error {
	own := len(template) > 0
	if !own {
		template = o.defaultLayout(folder)
	}
	if err := o.wish.Decode(template); err != nil {
		return err
	}
	if own {
		if err := o.checkWish(); err != nil {
			return err
		}
	}
	o.complete()
	return nil
}

// complete makes o.wish, a template, what a new file's layout begins with.
func (o *op) complete() {
	o.fitData()
	o.wish.Inherit()
	o.wish.Number()
}

// defaultLayout is what new inodes in a folder follow: its own default, or the root folder's, or the built-in one.
func (o *op) defaultLayout(folder *record.Inode) []byte {
	if b := folder.DefaultLayout; len(b) > 0 {
		return b
	}
	if b := o.h.rootDef.Load(); b != nil {
		return *b
	}
	return o.h.o.Layout
}

// checkWish refuses a template that somebody asks for, in o.wish. A pool that is not there is an error to who names it; one that goes later is
// none to the files that follow a folder's default, nor to a replay.
func (o *op) checkWish() error {
	if err := checkTemplate(&o.wish); err != nil || o.again.on {
		return err
	}
	if o.wish.OnMDT() > 0 && !o.x.Features().Has(wire.FeatureData) {
		return errOldClient
	}
	return o.h.o.Objects.CheckPools(&o.wish)
}

// checkTemplate refuses a peer's template that holds objects or asks for what is not there yet.
func checkTemplate(l *layout.Layout) error {
	for i := range l.Components {
		c := &l.Components[i]
		if len(c.Stripes) > 0 {
			return status.Errorf(status.Invalid, "mdt: a layout template with objects")
		}
		if bad := c.Flags &^ (layout.FlagsOfUsers | layout.FlagExtension); bad != 0 {
			return status.Errorf(status.NotSupport, "mdt: a layout template with component flags %#x", uint32(bad))
		}
	}
	return nil
}

// createLocked does the create under its locks.
func (o *op) createLocked(m *wirepb.CreateRequest, parent, f fid.FID, objects *osp.Allocation) (existing fid.FID, err error) {
	o.locks.reset()
	if m.Tmpfile {
		o.locks.folder(parent, ldlm.CR)
	} else {
		o.locks.folder(parent, ldlm.CW)
		o.locks.name(parent, o.h.ns.Key.Hash(m.Name))
	}
	if err := o.lockAll(); err != nil {
		return fid.FID{}, err
	}
	o.locks.mark(parent)
	if err := o.txn.GetDir(&o.cred, parent, &o.folder); err != nil {
		return fid.FID{}, err
	}
	var free mdd.Slot
	if !m.Tmpfile {
		var found record.Dirent
		switch found, free, err = o.txn.Lookup(parent, m.Name); {
		case err == nil && m.Open && m.Flags&record.OExcl == 0 && !o.again.on:
			return found.Child, nil
		case !errors.Is(err, status.NotExist):
			return fid.FID{}, cmp.Or(err, error(status.Exist))
		}
	}
	if err := record.MayCreate(&o.cred, &o.folder); err != nil {
		return fid.FID{}, err
	}
	o.depends(o.folder.Own)
	if !m.Tmpfile {
		o.absent(parent, &free)
	}
	if err := o.agree(); err != nil {
		return fid.FID{}, err
	}
	o.beginTx()
	a := mdd.CreateArgs{FID: f, Name: m.Name, Symlink: m.Symlink, Mode: m.Mode, Rdev: m.Rdev, Project: m.Caller.Project,
		Tmpfile: m.Tmpfile, NoLink: m.Flags&record.OExcl != 0, Writer: m.Open && record.Writes(m.Flags)}
	if err := o.txn.NewInode(&o.child, &o.folder, &a); err != nil {
		return fid.FID{}, err
	}
	encoded, err := o.firstLayout(&o.child, m.Layout, objects)
	if err == nil {
		err = o.txn.Create(&o.child, &o.folder, &a, &free, encoded)
	}
	if err != nil {
		return fid.FID{}, err
	}
	return fid.FID{}, o.publishCreate(m)
}

// firstLayout returns a new file's layout with its objects, or the default layout that a new directory was asked to have.
func (o *op) firstLayout(n *record.Inode, template []byte, objects *osp.Allocation) ([]byte, error) {
	switch {
	case n.IsFile():
		return o.fillLayout(objects, nil)
	case !n.IsDir() || len(template) == 0:
		return nil, nil
	}
	if err := o.wish.Decode(template); err != nil {
		return nil, err
	}
	return template, o.checkWish()
}

// publishCreate opens the new inode if asked, and publishes.
func (o *op) publishCreate(m *wirepb.CreateRequest) (err error) {
	n := &o.child
	var handle uint64
	if m.Open && !o.again.on {
		if handle, err = o.openHandle(n, m.Flags); err != nil {
			return err
		}
		o.grantData(n, m.Want, m.Flags)
	}
	r := o.entryReply(n)
	r.Created, r.Handle = m.Open, handle
	if m.Open {
		o.ticket(r, n.FID, modeOf(m.Flags))
	}
	// The first writer need not ask for the size of what is new.
	r.Attr.SizeValid = true
	o.grant(n.FID, o.wants(m.Want, !m.Tmpfile), &o.rep.grant) // Before anybody can know the inode.
	if m.Tmpfile {
		err = o.commitGranted(r)
	} else {
		err = o.commitEntry(r, &o.folder)
	}
	if err != nil && r.Handle != 0 {
		o.dropOpen(n.FID, r.Handle)
	}
	return err
}

// openExisting opens the file that a create has found under its name. The kernel has checked that the caller may create a file, and checks nothing
// of the one that is opened instead. Where the ids alone do not permit the open, the kernel is made to decide.
func (o *op) openExisting(f fid.FID, m *wirepb.CreateRequest) error {
	checked := o.cred.Checked() || o.cred.Possible != nil
	m.Caller.Claims &^= uint32(attr.ClaimChecked)
	err := o.openFID(f, m.Flags|record.OCreat, m.Caller, m.Want, 0)
	if checked && errors.Is(err, status.Access) {
		return record.ErrUnchecked
	}
	return err
}
