package mdt

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/quota"
)

var errNotDeferrable = status.Errorf(status.Protocol, "no client may defer that")

// batch adds deferred changes to a compound transaction, by the steps and the checks of the requests that they stand
// for. It refuses besides what no client may defer.
//
// Package writeback predicts the results. A rule that becomes stricter here has to be added there, or clients lose
// batches.
type batch struct {
	op    *mdop.Op
	guard *guard
	// layouts are those of the batch's new files.
	layouts [][]byte
	// charges is what the changes have added to each owner's usage.
	charges map[quota.Owner]quota.Usage

	// Scratch memory.
	change *nameChanges
	inode  record.Inode
	attrs  attr.Attr
	layout layout.Layout
}

// reset begins another batch.
func (b *batch) reset(o *mdop.Op, g *guard, scratch *nameChanges, layouts [][]byte) {
	charges := b.charges
	if charges == nil {
		charges = map[quota.Owner]quota.Usage{}
	}
	clear(charges)
	*b = batch{op: o, guard: g, change: scratch, layouts: layouts, charges: charges, layout: b.layout}
}

// apply adds one change, in the name of the operation's present caller.
func (b *batch) apply(ctx context.Context, c *wirepb.Change) error {
	t := &b.op.Txn
	t.Origin = b.op.By
	t.Now = attr.TimeOf(time.Unix(0, c.TimeNs))
	switch kind := wire.ChangeKind(c.Kind); {
	case c.Void != (c.Ino == 0):
		return errNotDeferrable
	case c.Void:
		if err := b.touch(c.Dir); err != nil {
			return err
		}
		return b.touch(c.ToDir)
	case kind == wire.ChangeCreate && c.Unnamed:
		return b.link(c)
	case kind == wire.ChangeCreate:
		return b.create(ctx, c)
	case kind == wire.ChangeUnlink:
		return b.unlink(ctx, c)
	case kind == wire.ChangeRename:
		return b.rename(ctx, c)
	}
	if err := t.Get(fid.FromIno(c.Ino), &b.inode); err != nil {
		return err
	}
	return b.changeInode(&b.inode, c)
}

func (b *batch) create(ctx context.Context, c *wirepb.Change) error {
	if err := checkCreate(&wirepb.CreateRequest{Mode: c.Mode, Name: c.Name, Symlink: c.Value}); err != nil {
		return err
	}
	create := &b.change.create
	*create = mdop.Create{
		Parent:     fid.FromIno(c.Dir),
		CreateArgs: mdd.CreateArgs{FID: fid.FromIno(c.Ino), Name: c.Name, Symlink: c.Value, Mode: c.Mode},
	}
	if err := b.op.PrepareCreate(ctx, create); err != nil {
		return err
	}
	n := &create.Inode
	b.charge(n, quota.Usage{Inodes: 1})
	if n.IsFile() {
		if int(c.Layout) >= len(b.layouts) {
			return errNotDeferrable
		}
		n.Layout = b.layouts[c.Layout]
		if posix.Writes(c.Flags) {
			n.State |= record.StateWritten
		}
		if err := b.append(n, c); err != nil {
			return err
		}
	}
	return b.op.ApplyCreate(create, n.Layout)
}

// link gives a large file its first name. Its owner and mode may have changed since its create, so only the directory decides the permission.
func (b *batch) link(c *wirepb.Change) error {
	if err := wire.Name(c.Name); err != nil {
		return err
	}
	t, dir, n := &b.op.Txn, &b.change.link.Dir, &b.change.link.Inode
	if err := t.GetDir(t.Cred, fid.FromIno(c.Dir), dir); err != nil {
		return err
	}
	if err := posix.MayCreate(t.Cred, dir.Posix()); err != nil {
		return err
	}
	free, err := t.FreeSlot(dir.FID, c.Name)
	if err != nil {
		return err
	}
	if err := t.Get(fid.FromIno(c.Ino), n); err != nil {
		return err
	}
	otherProject := dir.Flags&attr.FlagProjInh != 0 && dir.ProjID != n.ProjID
	if n.State&(record.StateTmpfile|record.StateNoLink) != record.StateTmpfile || otherProject {
		return errNotDeferrable
	}
	n.Btime = t.Now
	return t.AddLink(dir, n, c.Name, &free)
}

func (b *batch) unlink(ctx context.Context, c *wirepb.Change) error {
	u := &b.change.unlink
	*u = mdop.Unlink{Parent: fid.FromIno(c.Dir), Name: c.Name, Rmdir: c.Mode&attr.TypeMask == attr.TypeDir}
	if err := b.op.PrepareUnlink(ctx, u); err != nil {
		return err
	}
	if u.Inode.FID.Ino() != c.Ino { // Only the inodes that the change names are locked.
		return errNotDeferrable
	}
	return b.op.ApplyUnlink(u)
}

func (b *batch) rename(ctx context.Context, c *wirepb.Change) error {
	if err := wire.Name(c.Name); err != nil {
		return err
	}
	if err := wire.Name(c.ToName); err != nil {
		return err
	}
	r := &b.change.rename
	*r = mdd.Rename{From: fid.FromIno(c.Dir), FromName: c.Name, To: fid.FromIno(c.ToDir), ToName: c.ToName}
	if err := b.op.PrepareRename(ctx, r); err != nil {
		return err
	}
	replacesOther := r.HasTarget && r.Target.Child.Ino() != c.Replaced
	if r.Source.Child.Ino() != c.Ino || replacesOther || r.SameInode() {
		return errNotDeferrable
	}
	return b.op.ApplyRename(r)
}

// touch moves the times of a directory, 0 for none, in which a name came and went.
func (b *batch) touch(ino uint64) error {
	if ino == 0 {
		return nil
	}
	t, dir := &b.op.Txn, &b.inode
	if err := t.GetDir(t.Cred, fid.FromIno(ino), dir); err != nil {
		return err
	}
	if err := posix.MayCreate(t.Cred, dir.Posix()); err != nil {
		return err
	}
	t.UpdateDir(dir, 0, 0)
	return nil
}

// changeInode adds a change that concerns no directory entry.
func (b *batch) changeInode(n *record.Inode, c *wirepb.Change) error {
	t := &b.op.Txn
	switch wire.ChangeKind(c.Kind) {
	case wire.ChangeSetattr:
		return b.setattr(n, c)
	case wire.ChangeSetxattr, wire.ChangeRemovexattr:
		return b.changeXattr(n, c)
	case wire.ChangeAppend:
		if !b.mayAppend(n, uint64(c.Offset)) {
			return errNotDeferrable
		}
		if err := b.append(n, c); err != nil {
			return err
		}
		t.Put(n)
	case wire.ChangeAccess:
		n.Atime = t.Now
		t.PutAtime(n)
	case wire.ChangeClose:
		if t.Logs(changelog.Close) {
			t.LogClose(n.FID, t.Cred.UID, t.Cred.GID)
		}
	default:
		return errNotDeferrable
	}
	return nil
}

// mayAppend reports whether the caller may defer a write to n at an offset.
func (b *batch) mayAppend(n *record.Inode, offset uint64) bool {
	atEnd := n.IsFile() && n.SizeValid && n.Size == offset && n.AllOnMDT(&b.layout)
	privileged := n.Mode&(attr.SetUID|attr.SetGID) != 0 || n.HasCapability()
	return atEnd && !privileged && n.Flags&attr.FlagsProtecting == 0 && posix.IsOwner(b.op.Txn.Cred, n.Posix())
}

// append adds the bytes of a change to the end of a file. The caller stores n.
func (b *batch) append(n *record.Inode, c *wirepb.Change) error {
	if len(c.Value) == 0 {
		return nil
	}
	t, before := &b.op.Txn, n.Space()
	if err := t.WriteData(n, []mdd.Extent{{Offset: n.Size, Bytes: c.Value}}, c.WrittenNs); err != nil {
		return err
	}
	t.Charges.AddSpace(n, n.Space()-before)
	b.charge(n, quota.Usage{Bytes: n.Space() - before})
	n.Size += uint64(len(c.Value))
	n.Mtime = attr.TimeOf(time.Unix(0, c.WrittenNs))
	n.Ctime = n.Ctime.Later(n.Mtime)
	n.State = n.State&^record.StateMtimeSet | record.StateWritten
	return nil
}

func (b *batch) charge(n *record.Inode, u quota.Usage) {
	owner := mdd.OwnerOf(n)
	b.charges[owner] = b.charges[owner].Plus(u)
}

func (b *batch) setattr(n *record.Inode, c *wirepb.Change) error {
	valid := attr.Valid(c.Flags)
	if valid.Any(attr.ValidSize|attr.ValidFlags|attr.ValidProjID) || n.Blocks != 0 {
		return errNotDeferrable
	}
	t, a := &b.op.Txn, &b.attrs
	if err := wire.Attr(c.Attr, a); err != nil {
		return err
	}
	if err := b.guard.mapOwner(a, valid, n); err != nil {
		return err
	}
	if err := t.MaySetAttr(t.Cred, n, a, valid, &mdd.Rights{}); err != nil {
		return err
	}
	was := mdd.OwnerOf(n)
	if err := t.SetAttr(n, a, valid); err != nil {
		return err
	}
	if mdd.OwnerOf(n) != was {
		b.charge(n, mdd.UsageOf(n))
	}
	return nil
}

func (b *batch) changeXattr(n *record.Inode, c *wirepb.Change) error {
	if len(c.Value) > attr.XattrInlineMax {
		return errNotDeferrable
	}
	t := &b.op.Txn
	class, err := posix.ClassOf(c.Name)
	if err != nil {
		return err
	}
	if err := posix.MayXattr(t.Cred, n.Posix(), class, posix.Write); err != nil {
		return err
	}
	if wire.ChangeKind(c.Kind) == wire.ChangeRemovexattr {
		err = t.RemoveXattr(n, class, c.Name)
	} else if err = b.guard.takeACL(class, c.Value); err == nil {
		err = t.SetXattr(n, class, c.Name, c.Value, 0)
	}
	if err == nil {
		t.PutXattrs(n, c.Name)
	}
	return err
}
