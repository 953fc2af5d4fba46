package mdop

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// Errors of PrepareLink for an entry of the trash.
var (
	ErrDirGone    = errors.New("mdt: the directory is gone")
	ErrNotInTrash = errors.New("mdt: the entry has left the trash")
)

// Link is one more name for an inode: its arguments, and what PrepareLink has found.
type Link struct {
	FID, Parent fid.FID
	Name        []byte
	// Trashed, unless it is nil, is the inode's entry of the trash, which the link restores.
	Trashed *record.Trashed

	// Dir is the parent.
	Dir, Inode record.Inode
	free       mdd.Slot
	// entry is Trashed as the table has it under the locks.
	entry record.Trashed
}

// PrepareLink locks the name and the inode, and checks that the caller may link them. For a name that is in use the
// error is status.Exist.
// Precondition: the name is valid, and the transaction is not compound.
func (o *Op) PrepareLink(ctx context.Context, l *Link) error {
	if o.lockedByCaller {
		return o.checkLink(l)
	}
	bits := ldlm.Update
	if l.Trashed != nil {
		bits = nameBits
	}
	o.Locks.Reset()
	o.Locks.Dir(l.Parent, ldlm.CW)
	o.Locks.Name(l.Parent, o.core.NS.Key.Hash(l.Name))
	o.Locks.Child(l.FID, ldlm.EX, bits, false)
	if err := o.LockAll(ctx); err != nil {
		return err
	}
	o.Locks.mark(l.Parent)
	if err := o.checkLink(l); err != nil {
		return err
	}
	o.Deps.Add(l.Dir.Own)
	o.Deps.Absent(l.Parent, &l.free)
	return o.BeginAfter(ctx, l.Inode.Own)
}

// ApplyLink adds a prepared link to the transaction.
func (o *Op) ApplyLink(l *Link) error {
	if l.Trashed != nil {
		return o.Txn.Restore(&l.Dir, &l.Inode, &l.entry, l.Name, &l.free)
	}
	return o.Txn.AddLink(&l.Dir, &l.Inode, l.Name, &l.free)
}

func (o *Op) checkLink(l *Link) (err error) {
	if l.Trashed != nil {
		return o.checkRestore(l)
	}
	if err := o.Txn.GetDir(o.By.Cred, l.Parent, &l.Dir); err != nil {
		return err
	}
	if l.free, err = o.Txn.FreeSlot(l.Parent, l.Name); err != nil {
		return err
	}
	if err := o.Txn.Get(l.FID, &l.Inode); err != nil {
		return err
	}
	return mdd.MayLink(o.By.Cred, &l.Dir, &l.Inode)
}

// checkRestore looks at the entry before the name: the name may be in use because another restore has come first.
func (o *Op) checkRestore(l *Link) error {
	err := o.Txn.GetDir(o.By.Cred, l.Parent, &l.Dir)
	if mdd.IsGone(err) || (err == nil && l.Dir.Nlink == 0) {
		return ErrDirGone
	}
	if err != nil {
		return err
	}
	if l.entry, err = o.Txn.GetTrashed(l.Trashed); err == nil {
		err = o.Txn.Get(l.FID, &l.Inode)
	}
	switch {
	case errors.Is(err, store.ErrNotFound), mdd.IsGone(err):
		return ErrNotInTrash
	case err != nil:
		return err
	case !mdd.Restorable(&l.entry, &l.Inode):
		return ErrNotInTrash
	}
	if l.free, err = o.Txn.FreeSlot(l.Parent, l.Name); err != nil {
		return err
	}
	return mdd.MayRestore(o.By.Cred, &l.Dir, &l.Inode, &l.entry)
}
