package mdd

import (
	"errors"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// MayLink checks that c may give n a name in dir, as vfs_link of Linux does.
func MayLink(c *attr.Cred, dir, n *record.Inode) error {
	if err := posix.MayCreate(c, dir.Posix()); err != nil {
		return err
	}
	switch {
	case n.Flags&(attr.FlagAppend|attr.FlagImmutable) != 0, n.IsDir():
		return status.Perm
	case n.Nlink == 0 && (n.State&record.StateTmpfile == 0 || n.State&record.StateNoLink != 0):
		return status.NotExist
	case n.Nlink >= attr.LinkMax:
		return status.TooManyLink
	case dir.Flags&attr.FlagProjInh != 0 && dir.ProjID != n.ProjID:
		return status.CrossDevice
	}
	return nil
}

// AddLink gives n a name in dir, in slot s. An orphan of O_TMPFILE stops being one.
// Precondition: MayLink has allowed it.
func (t *Txn) AddLink(dir, n *record.Inode, name []byte, s *Slot) error {
	kind := changelog.Hardlink
	if n.Nlink == 0 {
		kind = createType(n)
	}
	if err := t.addEntry(dir, n, name, s, kind); err != nil || !t.NS.Has(n.FID) {
		return err
	}
	if n.Nlink == 0 {
		t.DeleteOrphan(n.FID)
		n.State &^= record.StateTmpfile
	}
	n.Nlink++
	t.Touch(n)
	n.AddParent(t.Env, record.Link{Dir: dir.FID, Name: name})
	t.Put(n)
	return nil
}

// addEntry is the directory's half of a new name for n: the entry in slot s, the counts, and the changelog's record. It also makes n's shards.
func (t *Txn) addEntry(dir, n *record.Inode, name []byte, s *Slot, kind changelog.Type) error {
	if err := checkHome(dir, name); err != nil {
		return err
	}
	if err := t.InsertEntry(dir.FID, n.Entry(name), s); err != nil {
		return err
	}
	t.UpdateDir(dir, n.DirLinks(), 1)
	t.LogName(kind, n, record.Link{Dir: dir.FID, Name: name})
	return t.putShards(n)
}

// Unlink removes dir's entry d, which leads to n. open is as for DropLink.
// Precondition: posix.MayDelete has allowed it, and n has no entries.
func (t *Txn) Unlink(dir, n *record.Inode, d *record.Dirent, open bool) error {
	kind, l := changelog.Unlink, record.Link{Dir: dir.FID, Name: d.Name}
	if n.IsDir() {
		kind = changelog.Rmdir
	}
	t.RemoveEntry(dir.FID, d)
	if err := t.dropName(dir, n, d.Name, open); err != nil {
		return err
	}
	t.LogName(kind, n, l)
	t.UpdateDir(dir, -n.DirLinks(), -1)
	return nil
}

// DropLink takes a name off inode n, and leaves the entry to the caller. With its last name n is destroyed, or becomes an orphan if open
// says that a client may have it open.
func (t *Txn) DropLink(n *record.Inode, l record.Link, open bool) error {
	t.Touch(n)
	uncountName(n)
	switch {
	case n.Unread:
		return t.Purge(n.FID)
	case n.Nlink > 0:
		if n.DropParent(t.Env, l) != nil {
			n.Links = nil // They do not decode. A check rebuilds them.
		}
	case open && n.State&record.StateLost == 0:
		n.Links = nil
		t.PutOrphan(n.FID)
	default:
		return t.Destroy(n)
	}
	t.Put(n)
	return nil
}

// uncountName lowers the link count for one name. A directory loses "." with it.
func uncountName(n *record.Inode) {
	n.Nlink--
	if n.IsDir() {
		n.Nlink = 0
	}
}

// PutOrphan records that an inode has no name.
func (t *Txn) PutOrphan(f fid.FID) {
	v := t.Env.Alloc(1)
	v[0] = record.OrphanVersion
	t.Tx.Put(t.NS.Tables.Orphan, t.key(f), v)
	t.NS.Orphans.Add(1)
}

// DeleteOrphan removes an inode's orphan record.
func (t *Txn) DeleteOrphan(f fid.FID) {
	t.Tx.Delete(t.NS.Tables.Orphan, t.key(f))
	t.NS.Orphans.Add(-1)
}

// Destroy removes an inode: its record, xattrs, data and charge. It logs the end of its objects for the OSTs, or leaves them to a keeper.
func (t *Txn) Destroy(n *record.Inode) error {
	t.Untrash(n)
	t.Died = append(t.Died, n.FID)
	t.NS.Mtimes.Forget(n)
	t.Charges.remove(n)
	t.Tx.Delete(t.NS.Tables.Inode, t.key(n.FID))
	for x, err := range n.Xattrs.All {
		if err != nil {
			if err := t.purgeTable(t.NS.Tables.Xattr, n.FID); err != nil {
				return err
			}
		}
		if x.Large {
			t.Tx.Delete(t.NS.Tables.Xattr, t.XattrKey(n.FID, x.Name))
		}
	}
	t.deletePieces(n)
	switch {
	case n.IsDir():
		t.Indexed.noteTemplates(n.FID, n.DefaultLayout, nil)
	case !n.IsFile() || len(n.Layout) == 0:
	case n.DecodeLayout(&t.tmpl) != nil: // A check finds its objects.
		t.Indexed.Discard()
	case t.tmpl.HasObjects():
		t.Retention.dying = append(t.Retention.dying, *n)
		n.Layout = nil
		return nil
	default:
		t.Indexed.noteTemplates(n.FID, n.Layout, nil)
	}
	t.Retention.forgetHome(n)
	return nil
}

// CheckFoundDir refuses a removal after which the client's kernel would take a directory for removed that has only been renamed.
// found is UnlinkRequest.found_dir, and removed is what the name leads to now. At ESTALE the kernel looks the name up again, and repeats the call.
func (t *Txn) CheckFoundDir(found uint64, removed fid.FID) error {
	if found == 0 || found == removed.Ino() || t.Replay {
		return nil
	}
	dir := &t.step
	err := t.GetUngated(fid.FromIno(found), dir)
	if errors.Is(err, status.Remote) {
		return err
	}
	if exists := err == nil && dir.IsDir() && dir.Nlink > 0 && !dir.InTrash(); exists {
		return status.Stale
	}
	return nil
}
