package mdt

import (
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/osp"
)

// reserveFirst reserves the objects of a new layout, o.wish. explicit says that the request has brought the template, rather than inherited it.
func (o *op) reserveFirst(f fid.FID, explicit bool) (*osp.Allocation, error) {
	const first layout.Places = 1
	objects, err := o.reserveAsWished(first, f, true)
	if !explicit && errors.Is(err, osp.ErrDeactivated) {
		forgetNamedOSTs(&o.wish, first)
		return o.reserveAsWished(first, f, true)
	}
	return objects, err
}

// reserveMissing reserves the objects of those components of o.wish that a write has reached.
func (o *op) reserveMissing(places layout.Places, f fid.FID) (*osp.Allocation, error) {
	objects, err := o.reserveAsWished(places, f, false)
	if errors.Is(err, osp.ErrDeactivated) {
		forgetNamedOSTs(&o.wish, places)
		return o.reserveAsWished(places, f, false)
	}
	return objects, err
}

// reserveAsWished asks the OSTs' proxies once. A client that repeats its request by itself is not kept waiting for an absent OST.
func (o *op) reserveAsWished(places layout.Places, f fid.FID, isNew bool) (*osp.Allocation, error) {
	ctx, pool := o.h.contextOf(o.c), o.h.o.Objects
	if trier, ok := pool.(osp.Trier); ok && o.x.Features().Has(wire.FeatureAwaitOST) {
		return trier.TryInstantiate(ctx, &o.wish, places, f)
	}
	if isNew {
		return pool.Allocate(ctx, &o.wish, f)
	}
	return pool.Instantiate(ctx, &o.wish, places, f)
}

// forgetNamedOSTs leaves the choice of OSTs open in some components. Their template was made before an OST that it names was deactivated, and the
// program that creates or writes the file now cannot change it.
func forgetNamedOSTs(l *layout.Layout, places layout.Places) {
	for i := range l.Components {
		if c := &l.Components[i]; places.Has(i) {
			if len(c.Wanted) > 0 {
				c.StripeCount = uint32(len(c.Wanted))
			}
			c.StripeOffset, c.Wanted = layout.OffsetAny, c.Wanted[:0]
		}
	}
}
