package mdt

import (
	"cmp"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
)

// This file carries out one change of a batch, with the checks and the name space calls of the request that it stands for.
//
// Package writeback predicts these checks and their results. A rule that becomes stricter here has to be added there, or clients lose batches.

var errNotDeferrable = status.Errorf(status.Protocol, "no client may defer that")

func (b *batch) apply(c *wirepb.Change) error {
	if int(c.Caller) >= len(b.request.Callers) {
		return errNotDeferrable
	}
	if err := b.as(b.request.Callers[c.Caller]); err != nil {
		return err
	}
	b.txn.Now, b.txn.Job = attr.TimeOf(time.Unix(0, c.TimeNs)), b.caller.Job
	switch kind := wire.ChangeKind(c.Kind); {
	case c.Void != (c.Ino == 0):
		return errNotDeferrable
	case c.Void:
		return cmp.Or(b.touch(c.Dir), b.touch(c.ToDir))
	case kind == wire.ChangeCreate:
		return b.create(c)
	case kind == wire.ChangeUnlink:
		return b.unlink(c)
	case kind == wire.ChangeRename:
		return b.rename(c)
	}
	if err := b.txn.Get(fid.FromIno(c.Ino), &b.child); err != nil {
		return err
	}
	return b.changeInode(&b.child, c)
}

// changeInode carries out a change that concerns no directory entry.
func (b *batch) changeInode(n *record.Inode, c *wirepb.Change) error {
	switch wire.ChangeKind(c.Kind) {
	case wire.ChangeSetattr:
		return b.setattr(n, c)
	case wire.ChangeSetxattr, wire.ChangeRemovexattr:
		return b.changeXattr(n, c)
	case wire.ChangeAppend:
		if !n.IsFile() || n.Size != uint64(c.Offset) || !n.SizeValid || !n.AllOnMDT(&b.layouts.tmpl) || n.Flags&attr.FlagsProtecting != 0 ||
			n.Mode&(attr.SetUID|attr.SetGID) != 0 || n.HasCapability() || !record.IsOwner(&b.cred, n) {
			return errNotDeferrable
		}
		if err := b.append(n, c); err != nil {
			return err
		}
		b.txn.Put(n)
	case wire.ChangeAccess:
		n.Atime = b.txn.Now
		b.txn.Put(n)
	case wire.ChangeClose:
		if b.txn.Logs(changelog.Close) {
			b.txn.LogClose(n.FID, b.cred.UID, b.cred.GID)
		}
	default:
		return errNotDeferrable
	}
	return nil
}

func (b *batch) charge(n *record.Inode, u quota.Usage) {
	owner := mdd.OwnerOf(n)
	b.charges[owner] = b.charges[owner].Plus(u)
}

// enter reads a directory into b.folder, and checks that the caller may create in it.
func (b *batch) enter(dir uint64) error {
	if err := b.txn.GetDir(&b.cred, fid.FromIno(dir), &b.folder); err != nil {
		return err
	}
	return record.MayCreate(&b.cred, &b.folder)
}

// touch moves the times of a directory, 0 for none, in which a name came and went.
func (b *batch) touch(dir uint64) error {
	if dir == 0 {
		return nil
	}
	err := b.enter(dir)
	if err == nil {
		b.txn.UpdateDir(&b.folder, 0, 0)
	}
	return err
}

func (b *batch) create(c *wirepb.Change) error {
	if err := cmp.Or(checkCreate(&wirepb.CreateRequest{Mode: c.Mode, Name: c.Name, Symlink: c.Value}), b.enter(c.Dir)); err != nil {
		return err
	}
	free, err := b.txn.FreeSlot(b.folder.FID, c.Name)
	if err != nil {
		return err
	}
	n, a := &b.child, mdd.CreateArgs{FID: fid.FromIno(c.Ino), Name: c.Name, Symlink: c.Value, Mode: c.Mode}
	if err := b.txn.NewInode(n, &b.folder, &a); err != nil {
		return err
	}
	b.charge(n, quota.Usage{Inodes: 1})
	if n.IsFile() {
		if int(c.Layout) >= len(b.request.Layouts) {
			return errNotDeferrable
		}
		n.Layout = b.request.Layouts[c.Layout]
		if record.Writes(c.Flags) {
			n.State |= record.StateWritten
		}
		if err := b.append(n, c); err != nil {
			return err
		}
	}
	return b.txn.Create(n, &b.folder, &a, &free, n.Layout)
}

// append adds the bytes of a change to the end of a file. The caller stores n.
func (b *batch) append(n *record.Inode, c *wirepb.Change) error {
	if len(c.Value) == 0 {
		return nil
	}
	before := n.Space()
	b.extents = append(b.extents[:0], mdd.Extent{Offset: n.Size, Bytes: c.Value})
	if err := b.txn.WriteData(n, b.extents, c.WrittenNs); err != nil {
		return err
	}
	b.txn.ChargeSpace(n, n.Space()-before)
	b.charge(n, quota.Usage{Bytes: n.Space() - before})
	n.Size += uint64(len(c.Value))
	n.Mtime = attr.TimeOf(time.Unix(0, c.WrittenNs))
	n.Ctime = n.Ctime.Later(n.Mtime)
	n.State = n.State&^record.StateMtimeSet | record.StateWritten
	return nil
}

func (b *batch) setattr(n *record.Inode, c *wirepb.Change) error {
	a, valid, was := &b.req.setAttrs, attr.Valid(c.Flags), mdd.OwnerOf(n)
	if valid.Any(attr.ValidSize|attr.ValidFlags|attr.ValidProjID) || n.Blocks != 0 {
		return errNotDeferrable
	}
	if err := cmp.Or(wire.Attr(c.Attr, a), b.guard.mapOwner(a, valid, n), b.txn.MaySetAttr(&b.cred, n, a, valid, &mdd.Rights{})); err != nil {
		return err
	}
	err := b.txn.SetAttr(n, a, valid)
	if mdd.OwnerOf(n) != was {
		b.charge(n, mdd.UsageOf(n))
	}
	return err
}

func (b *batch) changeXattr(n *record.Inode, c *wirepb.Change) error {
	class, err := record.ClassOf(c.Name)
	if len(c.Value) > attr.XattrInlineMax {
		return errNotDeferrable
	}
	if err = cmp.Or(err, record.MayXattr(&b.cred, n, class, record.Write)); err != nil {
		return err
	}
	if wire.ChangeKind(c.Kind) == wire.ChangeRemovexattr {
		err = b.txn.RemoveXattr(n, class, c.Name)
	} else if err = b.guard.takeACL(class, c.Value); err == nil {
		err = b.txn.SetXattr(n, class, c.Name, c.Value, 0)
	}
	if err == nil {
		b.txn.PutXattrs(n, c.Name)
	}
	return err
}

func (b *batch) unlink(c *wirepb.Change) error {
	d, err := b.victim(&wirepb.UnlinkRequest{Name: c.Name, Rmdir: c.Mode&attr.TypeMask == attr.TypeDir}, fid.FromIno(c.Dir))
	if err != nil {
		return err
	}
	if d.Child.Ino() != c.Ino {
		return errNotDeferrable
	}
	return b.txn.Unlink(&b.folder, &b.child, &d, b.mayBeOpen(d.Child))
}

// rename moves no directory to another one, so it needs no rename lock.
func (b *batch) rename(c *wirepb.Change) error {
	r := &b.move
	*r = mdd.Rename{From: fid.FromIno(c.Dir), FromName: c.Name, To: fid.FromIno(c.ToDir), ToName: c.ToName}
	if err := cmp.Or(wire.Name(c.Name), wire.Name(c.ToName), b.txn.ReadRename(&b.cred, r)); err != nil {
		return err
	}
	if r.Source.Child.Ino() != c.Ino || r.HasTarget && r.Target.Child.Ino() != c.Replaced || r.SameInode() || r.Cross() && r.Moved.IsDir() {
		return errNotDeferrable
	}
	if err := r.Check(&b.cred); err != nil {
		return err
	}
	return b.txn.Rename(r, r.HasTarget && b.mayBeOpen(r.Other.FID))
}
