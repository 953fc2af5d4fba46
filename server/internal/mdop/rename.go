package mdop

import (
	"context"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// errCompoundMove refuses what needs the rename lock, which a compound transaction does not have.
var errCompoundMove = status.Errorf(status.Protocol, "no client may defer the move of a directory to another one")

// PrepareRename locks both names and their inodes, and checks that the caller may do the rename.
// Precondition: names and flags are valid, and nobody else uses the FID of a whiteout.
func (o *Op) PrepareRename(ctx context.Context, r *mdd.Rename) error {
	if o.lockedByCaller {
		return o.checkRename(r)
	}
	if err := o.lockByName(func() (bool, error) { return o.lockRename(ctx, r) }); err != nil {
		return err
	}
	if r.SameInode() {
		o.Begin()
		return nil
	}
	if err := r.Check(o.By.Cred); err != nil {
		return err
	}
	o.Deps.addRename(r)
	return o.BeginAfter(ctx)
}

// ApplyRename adds a prepared rename to the transaction: nothing, if both names lead to one inode. An inode that is
// replaced is treated as by ApplyUnlink. A whiteout is charged here, and may meet a quota limit.
func (o *Op) ApplyRename(r *mdd.Rename) error {
	if r.SameInode() {
		return nil
	}
	return o.Txn.Rename(r, r.HasTarget && o.mayBeOpen(r.Other.FID))
}

// checkRename is PrepareRename under the caller's locks.
func (o *Op) checkRename(r *mdd.Rename) error {
	if err := o.Txn.ReadRename(o.By.Cred, r); err != nil || r.SameInode() {
		return err
	}
	isCompound := o.Txn.Copies == nil
	if isCompound && r.Cross() && r.MovesDir() {
		return errCompoundMove
	}
	if !isCompound && r.NeedsAncestry() {
		if _, err := o.Txn.CheckAncestry(r, func(record.Stamp) {}); err != nil {
			return err
		}
	}
	return r.Check(o.By.Cred)
}

// lockRename makes one attempt to lock and read. It asks for a retry if a lock was busy, or if a name led elsewhere
// once it was locked.
func (o *Op) lockRename(ctx context.Context, r *mdd.Rename) (retry bool, err error) {
	o.Locks.Reset()
	o.Deps.above = 0
	err = o.Txn.ReadRename(o.By.Cred, r)
	if mdd.IsGone(err) {
		return o.retryIfPresent(&r.FromDir, r.From, r.To)
	}
	if err != nil {
		return false, err
	}
	source, target := r.Source.Child, r.Target.Child
	hadTarget := r.HasTarget
	o.Deps.Foresee(r.Source.Stamp, r.Moved.Own)
	if hadTarget {
		o.Deps.Foresee(r.Target.Stamp, r.Other.Own)
	}
	if err := o.nameRenameDirs(ctx, r); err != nil {
		return false, err
	}
	o.Locks.Name(r.From, o.core.NS.Key.Hash(r.FromName))
	o.Locks.Name(r.To, o.core.NS.Key.Hash(r.ToName))
	o.Locks.Child(source, ldlm.EX, ldlm.Lookup|ldlm.Update, r.Moved.IsDir())
	if hadTarget {
		bits := removalBits(&r.Other)
		if r.Exchange() {
			bits = ldlm.Lookup | ldlm.Update
		}
		o.Locks.Child(target, ldlm.EX, bits, r.Other.IsDir())
	}
	if ok, err := o.acquire(ctx); !ok {
		return true, err
	}
	o.Locks.mark(r.From)
	o.Locks.mark(r.To)
	if err := o.Txn.ReadRename(o.By.Cred, r); err != nil {
		return false, err
	}
	return r.Source.Child != source || r.HasTarget != hadTarget || r.Target.Child != target, nil
}

// nameRenameDirs names the directories' locks, in their order.
func (o *Op) nameRenameDirs(ctx context.Context, r *mdd.Rename) error {
	if !r.Cross() {
		o.Locks.Dir(r.From, ldlm.CW)
		return nil
	}
	mode := ldlm.CW
	if r.MovesDir() {
		mode = ldlm.EX
	}
	// The rename lock is taken before the walks: under it no directory changes its place, so they see which of the two
	// is the other's ancestor.
	o.Locks.Rename(mode)
	if err := o.LockAll(ctx); err != nil {
		return err
	}
	o.Locks.Dir(r.From, ldlm.CW)
	o.Locks.Dir(r.To, ldlm.CW)
	ancestor, err := o.Txn.CheckAncestry(r, o.Deps.walked)
	if err == nil && !ancestor.IsZero() {
		o.Locks.ancestor(ancestor)
	}
	return err
}
