package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// These keep a list of objects within one frame.
const (
	listedMax    = 512
	placementMax = 256
)

// listOrphans serves a PRECREATE that asks which objects of a range have data.
func (o *OST) listOrphans(e *env.Env, c *rpc.Call, m *wirepb.PrecreateRequest) error {
	e.WillWait()
	r := &wirepb.PrecreateReply{Last: o.ofd.Groups.LastID(m.Group), ListedUpto: m.ListUpto}
	end := min(m.ListUpto, r.Last)
	if end > m.Used && end-m.Used > listedMax {
		end = m.Used + listedMax
		r.ListedUpto = end
	}
	var empty []uint64
	for id := min(m.Used, end) + 1; id <= end; id++ {
		switch listed, err := o.describe(e, fid.ObjectID{Group: m.Group, ID: id}); {
		case err != nil:
			return err
		case listed == nil:
		case listed.Size > 0 || listed.Placement != nil:
			r.Listed = append(r.Listed, listed)
		default:
			empty = append(empty, id)
		}
	}
	c.Reply = r
	if !m.DestroyEmpty {
		return nil
	}
	return o.ofd.Destroyer.Destroy(e, m.Group, empty)
}

// describe returns what an object knows of itself, or nil if it does not exist.
func (o *OST) describe(e *env.Env, id fid.ObjectID) (*wirepb.ListedObject, error) {
	ob, err := o.ofd.Objects.AcquireAny(e, id)
	if ob == nil {
		return nil, err
	}
	defer o.ofd.Objects.Release(ob)
	a := o.ofd.Objects.Attr(ob)
	file := a.Owner.File
	listed := &wirepb.ListedObject{
		Object:    &wirepb.Object{Group: id.Group, Id: id.ID, OwnerSeq: uint64(file.Seq), OwnerOid: file.OID, Stripe: a.Owner.Stripe},
		Size:      a.Size,
		Blocks:    a.Blocks,
		Placement: decodePlacement(a.Placement),
	}
	return listed, nil
}

// decodePlacement returns nil if the object has none.
func decodePlacement(encoded string) *wirepb.Placement {
	if encoded == "" {
		return nil
	}
	p := new(wirepb.Placement)
	if p.UnmarshalVT([]byte(encoded)) != nil {
		return nil
	}
	return p
}
