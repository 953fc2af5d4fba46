package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/target"
)

// Bounds of one request of the MDT: the time it takes, and the memory, stay small whatever it asks.
const (
	// PrecreateMax is the largest batch of objects made by one request.
	PrecreateMax = ofd.PrecreateMax
	// DestroyMax is the largest number of objects destroyed by one request.
	DestroyMax = 16384
)

func (o *OST) servePrecreate(e *env.Env, x *target.Export, c *rpc.Call) error {
	m := &scratchOf(e).precreate
	m.Reset()
	if err := c.Decode(m); err != nil {
		return err
	}
	if err := checkGroup(x, m.Group); err != nil {
		return err
	}
	if m.ListUpto != 0 {
		return o.listOrphans(e, c, m)
	}
	var last uint64
	var err error
	if m.Orphans {
		orphans := ofd.Orphans{Group: m.Group, Used: m.Used, UpTo: m.Upto, Spared: m.Spared}
		last, err = o.ofd.Destroyer.DestroyOrphans(c.Context(), e, orphans)
	} else {
		last, err = o.ofd.Allocator.Precreate(c.Context(), m.Group, m.Used, m.Upto)
	}
	if err != nil {
		return err
	}
	r := &scratchOf(e).precreateReply
	r.Reset()
	r.Last = last
	c.Reply = r
	return nil
}

func (o *OST) serveDestroy(e *env.Env, x *target.Export, c *rpc.Call) error {
	m := &scratchOf(e).destroy
	ids := m.Ids[:0]
	m.Reset()
	m.Ids = ids
	if err := c.Decode(m); err != nil {
		return err
	}
	if err := checkGroup(x, m.Group); err != nil {
		return err
	}
	if len(m.Ids) > DestroyMax {
		return status.Errorf(status.Invalid, "%s: %d objects to destroy at once, at most %d", o.o.Name, len(m.Ids), DestroyMax)
	}
	last := o.ofd.Groups.LastID(m.Group)
	for _, id := range m.Ids {
		if id == 0 || id > last {
			return status.Errorf(status.Invalid, "%s: object %v to destroy was never made", o.o.Name, fid.ObjectID{Group: m.Group, ID: id})
		}
	}
	if err := o.ofd.Destroyer.Destroy(e, m.Group, m.Ids); err != nil {
		return err
	}
	c.Transno = wire.Transno(o.ofd.Transnos.Next())
	return nil
}
