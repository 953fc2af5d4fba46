package mdt

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
)

// addedMirrors is the most mirrors that wish adds to one of n's components with objects.
func addedMirrors(n *record.Inode, wish *layout.Layout) (most int64) {
	var l layout.Layout
	if n.DecodeLayout(&l) != nil {
		return 0 // The change itself reports that.
	}
	for i := range min(len(l.Components), len(wish.Components)) {
		c, mirrors := &l.Components[i], wish.Components[i].Mirrors
		if len(c.Stripes) == 0 || len(mirrors) < 2 {
			continue
		}
		c.Expand()
		var added int64
		for _, m := range mirrors {
			if c.MirrorByID(m.ID) == nil {
				added++
			}
		}
		most = max(most, added)
	}
	return most
}

// reserveMirrors refuses the mirrors that o.layouts.wish adds to o.child, and onMDT more bytes, if the owner's limits have no room for them:
// the mover's own writes are never refused. It may wait, so it comes before any lock. o.reserved.moved follows in any case.
func reserveMirrors(o *op, onMDT int64) error {
	h, n := o.h, &o.child
	// Blocks lags behind a file that is being written. Asking for one at least stops an owner who is over the limit.
	bytes := addedMirrors(n, &o.layouts.wish) * int64(min(max(n.Blocks, 1), 1<<50)) * 512
	if bytes+onMDT == 0 || h.o.Limits == nil || h.ns.Accounting.Off() || o.cred.Can(attr.CapsQuota) {
		return nil
	}
	for _, id := range [...]quota.ID{{Kind: quota.User, Num: n.UID}, {Kind: quota.Group, Num: n.GID}, {Kind: quota.Project, Num: n.ProjID}} {
		if !h.limited.Has(id.Kind) {
			continue
		}
		if err := h.o.Limits.Move(o.ctx(), id, bytes+onMDT, false); err != nil {
			return err
		}
		o.reserved.moves = append(o.reserved.moves, move{id, bytes, onMDT})
	}
	return nil
}

// checkReserved refuses a wish that adds more mirrors to the locked inode than reserveMirrors has seen.
func checkReserved(o *op, locked *record.Inode) error {
	if wish := &o.layouts.wish; addedMirrors(locked, wish) > addedMirrors(&o.child, wish) && layout.IsMirrored(o.child.Layout) {
		return status.Errorf(status.Busy, "mdt: the mirrors of %v have changed meanwhile: try again", locked.FID)
	}
	return nil
}
