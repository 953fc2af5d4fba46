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
	r := &wirepb.PrecreateReply{Last: o.group(m.Group).last.Load(), ListedUpto: m.ListUpto}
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
	return o.destroy(e, m.Group, empty)
}

// describe returns what an object knows of itself, or nil if it does not exist.
func (o *OST) describe(e *env.Env, id fid.ObjectID) (*wirepb.ListedObject, error) {
	ob, err := o.acquireAny(e, id, ioShared)
	if ob == nil {
		return nil, err
	}
	defer o.release(ob, ioShared)
	ob.mu.Lock()
	defer ob.mu.Unlock()
	r := &ob.rec
	listed := &wirepb.ListedObject{
		Object:    &wirepb.Object{Group: id.Group, Id: id.ID, OwnerSeq: uint64(r.owner.Seq), OwnerOid: r.owner.OID, Stripe: r.stripe},
		Size:      uint64(ob.size.Load()),
		Blocks:    ob.blocks,
		Placement: r.decodePlacement(),
	}
	return listed, nil
}

// decodePlacement returns nil if the object has none.
func (r *record) decodePlacement() *wirepb.Placement {
	if r.placement == "" {
		return nil
	}
	p := new(wirepb.Placement)
	if p.UnmarshalVT([]byte(r.placement)) != nil {
		return nil
	}
	return p
}
