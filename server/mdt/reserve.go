package mdt

import (
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/target"
)

// layoutPlan turns the template of one request into a layout with objects.
type layoutPlan struct {
	h      *Handler
	x      *target.Export
	c      *rpc.Call
	txn    *mdd.Txn
	now    attr.Time
	replay *replay
	// wish is the template, tmpl the layout that is being made or changed.
	wish, tmpl layout.Layout
	// model and mirrors hold what a template inherits.
	model   layout.Layout
	mirrors []layout.Mirror
}

func (p *layoutPlan) begin(h *Handler, x *target.Export, c *rpc.Call, now attr.Time) {
	p.h = h
	p.x = x
	p.c = c
	p.now = now
}

// allocate reserves objects by the file's own template, or its directory's default, or the file system's.
func (p *layoutPlan) allocate(template []byte, dir *record.Inode, f fid.FID) (*osp.Allocation, error) {
	if err := p.wishFor(template, dir); err != nil {
		return nil, err
	}
	return p.reserveFirst(f, len(template) > 0)
}

// wishFor decodes the template that a new file in dir follows into p.wish.
func (p *layoutPlan) wishFor(template []byte, dir *record.Inode) error {
	own := len(template) > 0
	if !own {
		template = p.defaultOf(dir)
	}
	if err := p.wish.Decode(template); err != nil {
		return err
	}
	if own {
		if err := p.checkWish(); err != nil {
			return err
		}
	}
	p.complete(p.defaultMirrors(dir.DefaultLayout))
	return nil
}

// complete makes p.wish, a template, what a new file's layout begins with. It gets mirrors unless it has its own.
func (p *layoutPlan) complete(mirrors []layout.Mirror) {
	if p.wish.IsZero() && len(mirrors) > 0 {
		p.wish = layout.Plain(1, layout.StripeSizeDefault)
	}
	p.fitData()
	p.inherit(mirrors)
	p.wish.Number()
}

// inherit fills in what the components of p.wish leave open.
func (p *layoutPlan) inherit(mirrors []layout.Mirror) {
	p.wish.InheritMirrors(mirrors)
	p.wish.Inherit()
	p.wish.Simplify()
}

// fitData cuts the component on the MDT of p.wish, a new file's template, down to what the MDT keeps at present. The bytes that it loses
// go to OSTs.
func (p *layoutPlan) fitData() {
	if p.wish.OnMDT() == 0 {
		return
	}
	most := p.h.policy.stripeBytes.Load()
	if !p.x.Features().Has(wire.FeatureData) || p.h.namesOnly(p.now) {
		most = 0
	}
	p.wish.LimitOnMDT(most)
	if most > 0 {
		p.wish.Components[0].Flags |= layout.FlagInit
	}
}

// defaultOf is what new inodes in a directory follow: its own default, or the root directory's, or the built-in one.
func (p *layoutPlan) defaultOf(dir *record.Inode) []byte {
	if b := dir.DefaultLayout; len(b) > 0 {
		return b
	}
	if b := p.h.rootDef.Load(); b != nil {
		return *b
	}
	if d := p.h.defaultCode.Load(); d != nil && p.h.mayStoreCodes() {
		return d.template
	}
	if len(p.h.o.FormerLayout) > 0 && !p.x.Features().Has(wire.FeatureWideDefault) {
		return p.h.o.FormerLayout
	}
	return p.h.o.Layout
}

// checkWish refuses a template that somebody asks for, in p.wish. A pool that is not there is an error to who names it; one that goes later is
// none to the files that follow a directory's default, nor to a replay.
func (p *layoutPlan) checkWish() error {
	if err := checkTemplate(&p.wish); err != nil || p.replay.on {
		return err
	}
	if p.wish.OnMDT() > 0 && !p.x.Features().Has(wire.FeatureData) {
		return errOldClient
	}
	if p.wish.HasCode() && !p.h.mayStoreCodes() {
		return errOldReplica
	}
	return p.h.o.Objects.CheckPools(&p.wish)
}

// checkTemplate refuses a peer's template that holds objects or asks for what is not there yet.
func checkTemplate(l *layout.Layout) error {
	for i := range l.Components {
		c := &l.Components[i]
		if len(c.Stripes) > 0 {
			return status.Errorf(status.Invalid, "mdt: a layout template with objects")
		}
		if bad := c.Flags &^ (layout.FlagsOfUsers | layout.FlagExtension); bad != 0 {
			return status.Errorf(status.NotSupport, "mdt: a layout template with component flags %#x", uint32(bad))
		}
	}
	return nil
}

// first returns a new file's layout with its objects, or the default layout that a new directory was asked to have.
func (p *layoutPlan) first(n *record.Inode, template []byte, objects *osp.Allocation) ([]byte, error) {
	switch {
	case n.IsFile():
		return p.fill(objects, nil)
	case !n.IsDir() || len(template) == 0:
		return nil, nil
	}
	if err := p.wish.Decode(template); err != nil {
		return nil, err
	}
	return template, p.checkWish()
}

// fill returns the layout that has the reserved objects, after adjust if that is not nil, and counts the objects as used. A replay gets
// exactly the layout of its first run.
func (p *layoutPlan) fill(objects *osp.Allocation, adjust func(*layout.Layout)) ([]byte, error) {
	if !p.replay.on {
		objects.Fill(&p.tmpl, p.txn.Tx, p.txn.Env)
		if adjust != nil {
			adjust(&p.tmpl)
		}
	} else if err := p.tmpl.Decode(p.replay.entry.Layout); err != nil {
		return nil, fmt.Errorf("mdt: %w: the layout of a replay: %w", status.Protocol, err)
	} else if err := p.h.o.Objects.Replay(p.txn.Tx, p.txn.Env, &p.tmpl); err != nil {
		return nil, err
	}
	return p.txn.EncodeLayout(&p.tmpl), p.tmpl.CheckWidth()
}

// reserveFirst reserves the objects of a new layout, p.wish. explicit says that the request has brought the template, rather than inherited it.
func (p *layoutPlan) reserveFirst(f fid.FID, explicit bool) (*osp.Allocation, error) {
	const first layout.Places = 1
	if err := p.refuseOld(f, p.wish.Mirrored()); err != nil {
		return nil, err
	}
	objects, err := p.reserveAsWished(first, f, true)
	if !explicit && errors.Is(err, osp.ErrDeactivated) {
		forgetNamedOSTs(&p.wish, first)
		return p.reserveAsWished(first, f, true)
	}
	return objects, err
}

// reserveMissing reserves the objects of those components of p.wish that a write has reached.
func (p *layoutPlan) reserveMissing(places layout.Places, f fid.FID) (*osp.Allocation, error) {
	objects, err := p.reserveAsWished(places, f, false)
	if errors.Is(err, osp.ErrDeactivated) {
		forgetNamedOSTs(&p.wish, places)
		return p.reserveAsWished(places, f, false)
	}
	return objects, err
}

// reserveAsWished asks the OSTs' proxies once. A client that repeats its request by itself is not kept waiting for an absent OST.
func (p *layoutPlan) reserveAsWished(places layout.Places, f fid.FID, isNew bool) (*osp.Allocation, error) {
	ctx, pool := p.h.contextOf(p.c), p.h.o.Objects
	if trier, ok := pool.(osp.Trier); ok && p.x.Features().Has(wire.FeatureAwaitOST) {
		if err := p.awaitCoding(places, f); err != nil {
			return nil, err
		}
		return trier.TryInstantiate(ctx, &p.wish, places, f)
	}
	if isNew {
		return pool.Allocate(ctx, &p.wish, f)
	}
	return pool.Instantiate(ctx, &p.wish, places, f)
}

// forgetNamedOSTs leaves the choice of OSTs open in some components. Their template was made before an OST that it names was deactivated, and the
// program that creates or writes the file now cannot change it.
func forgetNamedOSTs(l *layout.Layout, places layout.Places) {
	for i := range l.Components {
		if places.Has(i) {
			c := &l.Components[i]
			if len(c.Wanted) > 0 {
				c.StripeCount = uint32(len(c.Wanted))
			}
			c.StripeOffset = layout.OffsetAny
			c.Wanted = c.Wanted[:0]
		}
	}
}
