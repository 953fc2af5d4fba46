package mdt

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// User is an inode that needs an OST: a file with an object there, with a name or not, or a file or folder whose layout asks for one.
type User struct {
	FID    fid.FID
	Folder bool
}

// UsersOf calls fn for the users of an OST behind after, in order of FID, until it returns false. It waits until what was published is on
// disk and reads one state of all inodes: objects that pass from one file to another meanwhile are not missed.
func UsersOf(ctx context.Context, dev store.Device, t Tables, ost layout.OSTIndex, after fid.FID, fn func(User) bool) error {
	if err := dev.WaitCommitted(ctx, dev.Last()); err != nil {
		return err
	}
	var n record.Inode
	var l layout.Layout
	look := func(k, v []byte) (more bool, err error) {
		if err := n.DecodeRecord(k, v); err != nil {
			return false, err
		}
		for _, b := range [...][]byte{n.Layout, n.DefaultLayout} {
			if len(b) == 0 {
				continue
			}
			if err := l.Decode(b); err != nil {
				return false, fmt.Errorf("%w: layout of %v: %w", record.ErrFormat, n.FID, err)
			}
			if l.Needs(ost) {
				return fn(User{FID: n.FID, Folder: n.IsDir()}), ctx.Err()
			}
		}
		return true, ctx.Err()
	}
	return dev.Snapshot(func(view store.View) error {
		var bad error
		err := view.Scan(t.Inode, append(after.AppendKey(nil), 0), func(k, v []byte) (more bool) {
			more, bad = look(k, v)
			return more && bad == nil
		})
		return errors.Join(err, bad)
	})
}
