package mdd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// XattrKey is the key of a value in the xattr table.
func (t *Txn) XattrKey(f fid.FID, name []byte) []byte {
	return append(f.AppendKey(t.Env.Alloc(fid.KeySize + len(name))[:0]), name...)
}

// setStored sets an attribute whose value is kept as it is.
func (t *Txn) setStored(n *record.Inode, name, value []byte, flags uint32) error {
	_, err := n.Xattrs.Find(name)
	switch {
	case err == nil && flags&attr.XattrFlagCreate != 0:
		return status.Exist
	case err == nil:
		err = t.removeStored(n, name)
	case errors.Is(err, status.NoData) && flags&attr.XattrFlagReplace == 0:
		err = nil
	}
	if err != nil {
		return err
	}
	large, err := n.AddXattr(t.Env, name, value)
	if large {
		t.Tx.Put(t.NS.Tables.Xattr, t.XattrKey(n.FID, name), value)
	}
	return err
}

// removeStored removes an attribute, NoData if it is not there.
func (t *Txn) removeStored(n *record.Inode, name []byte) error {
	large, err := n.DropXattr(t.Env, name)
	if large {
		t.Tx.Delete(t.NS.Tables.Xattr, t.XattrKey(n.FID, name))
	}
	return err
}

// dropCapability removes security.capability, which a change of content or owner ends.
func (t *Txn) dropCapability(n *record.Inode) {
	if n.HasCapability() {
		_ = t.removeStored(n, []byte(attr.XattrCapability)) // It cannot fail: the attribute is there.
	}
}

// GetXattr returns the value of n's attribute, whose name is of class k; NoData without one.
func (t *Txn) GetXattr(n *record.Inode, k posix.XattrClass, name []byte) ([]byte, error) {
	if k.IsACL() {
		a := n.ACL
		if k == posix.ClassDefaultACL {
			a = n.DefaultACL
		}
		if len(a) == 0 {
			return nil, status.NoData
		}
		return a, nil
	}
	x, err := n.Xattrs.Find(name)
	if err != nil || !x.Large {
		return x.Value, err
	}
	v, err := t.largeXattr(n.FID, name)
	if err == nil || !IsDamaged(err) {
		return v, err
	}
	switch failed := t.Get(n.FID, &t.step); {
	case failed != nil:
		return nil, failed
	case t.step.Own != n.Own: // It may have been removed since the inode was read.
		now := t.step
		return t.GetXattr(&now, k, name)
	}
	t.NS.Losses.Note(Loss{FID: n.FID, Err: err})
	return nil, err
}

// largeXattr reads a value that an inode has in the xattr table.
func (t *Txn) largeXattr(f fid.FID, name []byte) ([]byte, error) {
	v, err := t.reader(f).Get(t.Env, t.NS.Tables.Xattr, t.XattrKey(f, name))
	if errors.Is(err, store.ErrNotFound) {
		return nil, fmt.Errorf("%w: the value of attribute %q of %v is lost", store.ErrDamaged, name, f)
	}
	return v, err
}

// ListXattrs returns the names of n's attributes that c may see, each ended by NUL.
func (t *Txn) ListXattrs(c *attr.Cred, n *record.Inode) ([]byte, error) {
	list := t.Env.Alloc(len(n.Xattrs) + len(attr.XattrACLAccess) + len(attr.XattrACLDefault) + 2)[:0]
	for x, err := range n.Xattrs.All {
		if err != nil {
			return nil, err
		}
		maySee := c.Root() || !strings.HasPrefix(string(x.Name), attr.XattrTrusted)
		if maySee && string(x.Name) != attr.XattrVolume {
			list = append(append(list, x.Name...), 0)
		}
	}
	if len(n.ACL) > 0 {
		list = append(append(list, attr.XattrACLAccess...), 0)
	}
	if len(n.DefaultACL) > 0 {
		list = append(append(list, attr.XattrACLDefault...), 0)
	}
	return list, nil
}

// SetXattr sets n's attribute, whose name is of class k, under the flags of setxattr(2). An ACL without entries is removed. PutXattrs stores n.
// Precondition: posix.MayXattr has allowed it.
func (t *Txn) SetXattr(n *record.Inode, k posix.XattrClass, name, value []byte, flags uint32) error {
	if !k.IsACL() {
		return t.setStored(n, name, value, flags)
	}
	a, err := posix.ParseACL(value)
	if err == nil {
		err = posix.MayACL(t.Cred, n.Posix(), a, k)
	}
	switch {
	case err != nil:
		return err
	case k == posix.ClassDefaultACL:
		n.DefaultACL = a
		return nil
	}
	n.ACL = nil
	n.HasACL = false
	if a == nil {
		return nil
	}
	bits, minimal := a.Mode()
	n.Mode = n.Mode&^0o777 | bits
	if !posix.KeepsSgid(t.Cred, n.GID) {
		n.Mode &^= attr.SetGID
	}
	if !minimal { // An ACL that the mode can express becomes the mode alone.
		n.ACL = a
		n.HasACL = true
	}
	return nil
}

// RemoveXattr is SetXattr for a removal.
func (t *Txn) RemoveXattr(n *record.Inode, k posix.XattrClass, name []byte) error {
	if k.IsACL() {
		return t.SetXattr(n, k, name, nil, 0)
	}
	return t.removeStored(n, name)
}

// PutXattrs stores n after a change of the attribute name.
func (t *Txn) PutXattrs(n *record.Inode, name []byte) {
	t.Touch(n)
	if !t.NS.Has(n.FID) {
		return
	}
	t.Put(n)
	if t.Logs(changelog.Xattr) {
		r := t.newRecord(changelog.Xattr, n.FID)
		r.XattrName = name
		t.NS.Changelog.Append(t.Tx, t.Env, &r)
	}
}
