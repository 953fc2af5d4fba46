package mdop

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Unlink is the removal of one name: its arguments, and what PrepareUnlink has found.
type Unlink struct {
	Parent fid.FID
	Name   []byte
	// Rmdir says that the name must be a directory's. Otherwise it must not.
	Rmdir bool
	// UncommittedFile is the file, if the unlink has not waited for the commit of another client's create or writes of it.
	// PrepareUnlink sets it in a first run. For a replay the caller sets it to what the first run has found.
	UncommittedFile fid.FID

	// Dir is the parent, and Inode what the name leads to.
	Dir, Inode record.Inode
	entry      record.Dirent
}

// ErrFileLost says that a replay has nothing to remove, because the create of Unlink.UncommittedFile was lost.
var ErrFileLost = errors.New("mdt: the create of the removed file was lost")

// PrepareUnlink locks the name and its inode, and checks that the caller may remove it.
func (o *Op) PrepareUnlink(ctx context.Context, u *Unlink) error {
	if o.lockedByCaller {
		return o.checkUnlink(u)
	}
	err := o.lockByName(func() (bool, error) { return o.lockUnlink(ctx, u) })
	if errors.Is(err, status.NotExist) && !u.UncommittedFile.IsZero() {
		return ErrFileLost
	}
	if err != nil {
		return err
	}
	if o.Deps.sparesCommit(u) {
		u.UncommittedFile = u.Inode.FID
	}
	o.Deps.Add(u.Dir.Own)
	if u.UncommittedFile == u.Inode.FID {
		o.Deps.addDispensable(u.entry.Stamp, u.Inode.Own)
		return o.BeginAfter(ctx)
	}
	o.Deps.Add(u.entry.Stamp)
	o.Deps.Add(u.Inode.Own)
	if u.Inode.IsDir() {
		o.Deps.Add(u.Inode.Content)
	}
	return o.BeginAfter(ctx)
}

// sparesCommit reports whether another client's changes of the file are not on disk, and the unlink has the same result
// whether or not a crash loses them. That holds for its create and its writes: file and name are gone either way.
func (d *Dependencies) sparesCommit(u *Unlink) bool {
	s := d.sharing
	if !d.commitsOnShare() || !d.uncommittedOfOther(u.Inode.Own) || !u.Inode.IsFile() || u.Inode.Nlink != 1 {
		return false
	}
	if s.Level.Load() == ShareReads { // The reply shows the file's attributes.
		return false
	}
	committed := s.dev.Committed()
	// After a lost rename the file would be back under its old name, and after a lost chown the unlink may be forbidden.
	isAltered := s.altered.Newest(u.Inode.FID) > committed
	// After a lost removal the name would lead to an older file.
	followsRemoval := s.removed.find(removalKey(u.Parent, u.entry.Cookie), committed).Transno != 0
	// A client without the reply to its create sends that again, after the replay of this unlink. A later write proves that it has the reply.
	mayBeResent := u.Inode.Own.Transno <= u.entry.Stamp.Transno
	return !isAltered && !followsRemoval && !mayBeResent
}

// ApplyUnlink adds a prepared unlink to the transaction. An inode that loses its last name becomes an orphan if it is
// open now.
func (o *Op) ApplyUnlink(u *Unlink) error {
	return o.Txn.Unlink(&u.Dir, &u.Inode, &u.entry, o.mayBeOpen(u.Inode.FID))
}

// lockUnlink makes one attempt to lock and check. It asks for a retry if a lock was busy, or if the name led elsewhere
// once it was locked.
func (o *Op) lockUnlink(ctx context.Context, u *Unlink) (retry bool, err error) {
	err = o.checkUnlink(u)
	if mdd.IsGone(err) {
		return o.retryIfPresent(&u.Dir, u.Parent)
	}
	if err != nil {
		return false, err
	}
	locked := u.entry.Child
	if o.Deps.sparesCommit(u) {
		o.Deps.Foresee(u.Dir.Own)
	} else {
		o.Deps.Foresee(u.Dir.Own, u.entry.Stamp, u.Inode.Own)
	}
	o.Locks.Reset()
	o.Locks.Dir(u.Parent, ldlm.CW)
	o.Locks.Name(u.Parent, o.core.NS.Key.Hash(u.Name))
	o.Locks.Child(locked, ldlm.EX, removalBits(&u.Inode), u.Rmdir)
	if ok, err := o.acquire(ctx); !ok {
		return true, err
	}
	o.Locks.mark(u.Parent)
	if err := o.checkUnlink(u); err != nil {
		return false, err
	}
	return u.entry.Child != locked, nil
}

func (o *Op) checkUnlink(u *Unlink) (err error) {
	if err := o.Txn.GetDir(o.By.Cred, u.Parent, &u.Dir); err != nil {
		return err
	}
	if err := wire.Name(u.Name); err != nil {
		return err
	}
	if u.entry, _, err = o.Txn.Lookup(u.Parent, u.Name); err != nil {
		return err
	}
	if err := o.Txn.GetVictim(&u.Dir, &u.entry, &u.Inode); err != nil {
		return err
	}
	if err := posix.MayDelete(o.By.Cred, u.Dir.Posix(), u.Inode.Posix(), u.Rmdir); err != nil {
		return err
	}
	if u.Rmdir && u.Inode.Entries > 0 {
		return status.NotEmpty
	}
	return nil
}

// removalBits is what is locked of an inode that loses a name. With the last one that is all but DOM, which Op.Finish
// recalls when the inode has ended.
func removalBits(n *record.Inode) ldlm.Bits {
	if n.IsDir() || n.Nlink <= 1 {
		return ldlm.Full &^ ldlm.DOM
	}
	return nameBits
}
