package mdt

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// controls are what `strake bench seeds` compares the MDT with. They are nil without fault injection.
type controls struct{ lateAttrs, untracked *stats.Control }

func (h *Handler) registerControls() {
	r, at := h.o.Stats, "mdt."+h.o.Name+".control_"
	h.controls = controls{
		lateAttrs: r.Control(at+"late_attributes", "a new inode is put bare, and its attributes are set afterwards.", nil),
		untracked: r.Control(at+"no_dependencies", "operations declare no dependencies, so that recovery is unsafe.", nil),
	}
}

// putBySteps puts what comes before a whole new inode where attributes are set one after the other, as before the field's LU-13239 and LU-12151:
// the bare inode, then its owner, then its times. The caller's put, which adds layout and ACL, replaces them within the transaction.
func (o *op) putBySteps(n *record.Inode) {
	s := &o.step
	put := func() {
		o.tx.Put(o.h.tables.Inode, s.FID.AppendKey(o.e.Alloc(fid.KeySize)[:0]), s.AppendTo(o.e.Alloc(s.EncodedSize())[:0]), record.AtOwnStamp)
	}
	*s = record.Inode{}
	s.FID, s.Mode, s.Nlink = n.FID, n.Mode, n.Nlink
	put()
	s.UID, s.GID, s.ProjID = n.UID, n.GID, n.ProjID
	put()
	s.Atime, s.Mtime, s.Ctime, s.Btime = n.Atime, n.Mtime, n.Ctime, n.Btime
	put()
}
