package mdt

import (
	"cmp"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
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
	if m.Caller.Project, err = o.guard.named(nodemap.Project, m.Caller.Project); err != nil {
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
		if slices.Contains(m.Symlink, 0) {
			return status.Invalid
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
	claimed, err := o.xs.claim(f, o.again.on)
	if err != nil {
		return fid.FID{}, err
	}
	var objects *osp.Allocation
	if m.Mode&attr.TypeMask == attr.TypeFile && !o.again.on {
		if objects, err = o.layouts.allocate(m.Layout, &o.folder, f); err != nil {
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
	o.deps.add(o.folder.Own)
	if !m.Tmpfile {
		o.deps.absent(parent, &free)
	}
	if err := o.beginAfter(); err != nil {
		return fid.FID{}, err
	}
	a := mdd.CreateArgs{FID: f, Name: m.Name, Symlink: m.Symlink, Mode: m.Mode, Rdev: m.Rdev, Project: m.Caller.Project,
		Tmpfile: m.Tmpfile, NoLink: m.Flags&record.OExcl != 0, Writer: m.Open && record.Writes(m.Flags)}
	if err := o.txn.NewInode(&o.child, &o.folder, &a); err != nil {
		return fid.FID{}, err
	}
	encoded, err := o.layouts.first(&o.child, m.Layout, objects)
	if err == nil {
		err = o.txn.Create(&o.child, &o.folder, &a, &free, encoded)
	}
	if err != nil {
		return fid.FID{}, err
	}
	return fid.FID{}, o.publishCreate(m)
}

// publishCreate opens the new inode if asked, and publishes.
func (o *op) publishCreate(m *wirepb.CreateRequest) (err error) {
	n := &o.child
	var handle uint64
	if m.Open && !o.again.on {
		if handle, err = o.h.openHandle(o.xs, &o.cred, n, m.Flags); err != nil {
			return err
		}
		o.grants.grantData(n, m.Want, m.Flags)
	}
	r := o.entryReply(n)
	r.Created, r.Handle = m.Open, handle
	if m.Open {
		o.guard.ticket(r, n.FID, modeOf(m.Flags))
	}
	// The first writer need not ask for the size of what is new.
	r.Attr.SizeValid = true
	o.grants.grant(n.FID, o.grants.wants(m.Want, !m.Tmpfile), &o.grants.msg.grant) // Before anybody can know the inode.
	if m.Tmpfile {
		err = o.commitGranted(r)
	} else {
		err = o.commitEntry(r, &o.folder)
	}
	if err != nil && r.Handle != 0 {
		o.h.dropOpen(o.xs, n.FID, r.Handle)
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
