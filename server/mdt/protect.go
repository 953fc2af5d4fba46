package mdt

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// immutableAllows refuses what a setattr would change of an inode that is immutable and stays so, beside its mode, owner, size and times: other flags,
// the project and set-id bits. To set the flags that it has already is allowed.
func immutableAllows(n *record.Inode, a *attr.Attr, valid attr.Valid) error {
	if n.Flags&attr.FlagImmutable == 0 || valid.Has(attr.ValidFlags) && a.Flags&attr.FlagImmutable == 0 {
		return nil
	}
	if valid.Has(attr.ValidKillSuid) || valid.Has(attr.ValidFlags) && a.Flags != n.Flags || valid.Has(attr.ValidProjID) && a.ProjID != n.ProjID {
		return status.Perm
	}
	return nil
}

// lockSetattr locks bits of an inode for a setattr, and reads it. A file that becomes immutable or append-only loses LAYOUT first: clients then drop
// its pages, and so write back what was stored into mappings while that is still allowed.
func (o *op) lockSetattr(f fid.FID, bits ldlm.Bits, a *attr.Attr, valid attr.Valid) error {
	if n := &o.child; !valid.Has(attr.ValidFlags) || !n.IsFile() || a.Flags&^n.Flags&attr.FlagsProtecting == 0 {
		return o.lockOne(f, ldlm.EX, bits)
	}
	o.locks.reset()
	o.locks.child(f, ldlm.EX, ldlm.Layout, false)
	o.locks.beside(f, ldlm.EX, bits)
	return o.lockNamed(f)
}
