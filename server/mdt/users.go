package mdt

import (
	"cmp"
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// User is an inode that needs an OST: a file with an object there, with a name or not, or a file or folder whose layout asks for one.
type User struct {
	FID    fid.FID
	Folder bool
	// Trashed says that it is in the trash, and Kept that it is removed and only snapshots have it.
	Trashed, Kept bool
}

// UsersOf calls fn for the users of an OST behind after, in order of FID, until it returns false. It reads the inodes in slices, and then waits
// until what it has seen is on disk. An inode that cannot be read is an error. Objects that pass from one file to another meanwhile may be missed:
// on a running MDT use Handler.UsersOf.
func UsersOf(ctx context.Context, dev store.Device, t Tables, ost layout.OSTIndex, after fid.FID, fn func(User) bool) error {
	return usersIn(ctx, dev, mdd.NewInodeScan(dev, t.Inode, after), ost, fn)
}

func usersIn(ctx context.Context, dev store.Device, scan *mdd.InodeScan, ost layout.OSTIndex, fn func(User) bool) error {
	var l layout.Layout
	err := scan.Each(ctx, func(n *record.Inode) bool {
		for _, b := range [...][]byte{n.Layout, n.DefaultLayout} {
			if err := l.Decode(b); err != nil {
				scan.Damage = fmt.Errorf("%w: layout of %v: %w", record.ErrFormat, n.FID, err)
			} else if l.Needs(ost) {
				return fn(User{FID: n.FID, Folder: n.IsDir(), Trashed: n.InTrash(), Kept: n.IsKeeper()})
			}
		}
		return true
	})
	if err = cmp.Or(err, scan.Damage); err != nil {
		return err
	}
	return dev.WaitCommitted(ctx, dev.Last())
}

// UsersOf is the function UsersOf, but never finds an OST unused whose objects have passed to a file that the scan had read already: if the
// scan finds no user, it reports a file that has become one meanwhile.
func (h *Handler) UsersOf(ctx context.Context, ost layout.OSTIndex, after fid.FID, fn func(User) bool) error {
	return h.watchedUsers(ctx, h.ns.ScanInodes(after), ost, after, fn)
}

// IndexedUsersOf is UsersOf by the index: while that is complete, it reads no other inodes, and does not notice if those are damaged.
func (h *Handler) IndexedUsersOf(ctx context.Context, ost layout.OSTIndex, after fid.FID, fn func(User) bool) error {
	return h.watchedUsers(ctx, h.ns.ScanUsers([]layout.OSTIndex{ost}, after), ost, after, fn)
}

func (h *Handler) watchedUsers(ctx context.Context, scan *mdd.InodeScan, ost layout.OSTIndex, after fid.FID, fn func(User) bool) error {
	var late fid.FID
	remove := h.healing.WatchChanges(func(f fid.FID, was, now *layout.Layout) {
		if now != nil && now.Needs(ost) && (was == nil || !was.Needs(ost)) && f.Compare(after) > 0 {
			late = f
		}
	})
	found := false
	err := usersIn(ctx, h.dev, scan, ost, func(u User) bool {
		found = true
		return fn(u)
	})
	if remove(); err == nil && !found && !late.IsZero() {
		fn(User{FID: late})
	}
	return err
}
