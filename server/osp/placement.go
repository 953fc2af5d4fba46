package osp

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// PlacementOf describes a copy of component c, in a file with layout l.
func PlacementOf(file *attr.Attr, l *layout.Layout, c *layout.Component, object layout.Copy) *wirepb.Placement {
	p := &wirepb.Placement{
		Complete: object.State == layout.InSync, Mirror: uint32(object.Mirror), MirrorCount: uint32(len(c.Mirrors)),
		Start: c.Extent.Start, End: c.Extent.End, StripeSize: c.StripeSize, StripeCount: c.StripeCount,
		OnMdt: l.OnMDT(), Mtime: file.Mtime.Go().UnixNano(), Ctime: file.Ctime.Go().UnixNano(),
	}
	for i := range l.Components {
		p.FileStripes += uint32(len(l.Components[i].Stripes))
	}
	return p
}

// Place stores placements in the objects of l, which are about to pass from the file owner to another. It passes
// over OSTs that are down or too old: their objects are kept after a restore, but not reattached.
func (s *Set) Place(ctx context.Context, l *layout.Layout, owner fid.FID, to *attr.Attr) {
	var all errgroup.Group
	all.SetLimit(versionsAtOnce)
	for i := range l.Components {
		for c := range l.Components[i].Objects {
			o := s.find(c.OST)
			if o == nil || l.Components[i].IsParity(c.Index) {
				continue
			}
			servesMirrors := o.Status().Up && o.mirrors.Load()
			if !servesMirrors || (c.State != layout.InSync && !s.StoresPositions()) {
				continue
			}
			request := &wirepb.HealRequest{
				Verb: wirepb.HealRequest_STAT, Uid: to.UID, Gid: to.GID, Project: to.ProjID,
				Object: &wirepb.Object{
					Group: c.Object.Group, Id: c.Object.ID, OwnerSeq: uint64(owner.Seq), OwnerOid: owner.OID, Stripe: uint32(c.Index),
				},
				Placement: PlacementOf(to, l, &l.Components[i], c),
			}
			all.Go(func() error {
				return o.do(ctx, &rpc.Request{Op: wire.OpHeal, Body: request, Reply: &wirepb.HealReply{}})
			})
		}
	}
	if err := all.Wait(); err != nil {
		s.o.Log.Warn("backups from before this migration cannot find all of the file's objects", "fid", to.FID.String(), "err", err)
	}
}
