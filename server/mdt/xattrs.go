package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

func (o *op) xattrKey(f fid.FID, name []byte) []byte {
	return append(f.AppendKey(o.e.Alloc(fid.KeySize + len(name))[:0]), name...)
}

// xattrValue gives an attribute's value.
func (o *op) xattrValue(f fid.FID, x *record.Xattr) ([]byte, error) {
	if !x.Large {
		return x.Value, nil
	}
	v, err := o.h.dev.Get(o.e, o.h.tables.Xattr, o.xattrKey(f, x.Name))
	if errors.Is(err, store.ErrNotFound) {
		return nil, status.NoData // Removed since the inode was read.
	}
	return v, err
}

// setStored sets an attribute whose value is kept as it is.
func (o *op) setStored(n *record.Inode, m *wirepb.XattrRequest) error {
	_, err := n.Xattrs.Find(m.Name)
	switch {
	case err == nil && m.Flags&attr.XattrFlagCreate != 0:
		return status.Exist
	case err == nil:
		err = o.removeStored(n, m.Name)
	case errors.Is(err, status.NoData) && m.Flags&attr.XattrFlagReplace == 0:
		err = nil
	}
	if err != nil {
		return err
	}
	large, err := n.AddXattr(o.e, m.Name, m.Value)
	if large {
		o.tx.Put(o.h.tables.Xattr, o.xattrKey(n.FID, m.Name), m.Value)
	}
	return err
}

// removeStored removes an attribute, NoData if it is not there.
func (o *op) removeStored(n *record.Inode, name []byte) error {
	large, err := n.DropXattr(o.e, name)
	if large {
		o.tx.Delete(o.h.tables.Xattr, o.xattrKey(n.FID, name))
	}
	return err
}

// deleteLargeXattrs puts the end of all that n has in the xattr table.
func (o *op) deleteLargeXattrs(n *record.Inode) error {
	for x, err := range n.Xattrs.All {
		if err != nil {
			return err
		}
		if x.Large {
			o.tx.Delete(o.h.tables.Xattr, o.xattrKey(n.FID, x.Name))
		}
	}
	return nil
}

// dropCapability removes security.capability, which a change of content or owner ends.
func (o *op) dropCapability(n *record.Inode) {
	if n.HasCapability() {
		_ = o.removeStored(n, []byte(attr.XattrCapability)) // It cannot fail: the attribute is there.
	}
}
