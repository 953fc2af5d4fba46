package osc

import (
	"context"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

func (o *Object) permitName() permit.Object {
	return permit.Object{OST: uint32(o.osc.o.Index), ID: o.id}
}

// permitted calls send with the object's capability, and again with a new one while the OST asks for that: see permit.Ring.Use.
func (o *Object) permitted(ctx context.Context, m permit.Mode, send func(capability []byte) error) error {
	return o.permits.Use(ctx, &o.slot, o.permitName(), m, send)
}

// sendRead sends a READ.
func (o *Object) sendRead(ctx context.Context, r *brw) error {
	return o.permitted(ctx, permit.Read, func(capability []byte) error {
		r.id.Capability = capability
		return o.osc.doUnder(ctx, r.body.Lock, &r.req)
	})
}

// do sends a request without bulk, with a capability if it needs one.
func (o *Object) do(ctx context.Context, r *rpc.Request) error {
	var id *wirepb.Object
	mode := permit.Write
	switch m := r.Body.(type) {
	case *wirepb.PunchRequest:
		id = m.Object
	case *wirepb.FallocateRequest:
		id = m.Object
	case *wirepb.SeekRequest:
		id, mode = m.Object, permit.Read|permit.Write
	default:
		return o.osc.do(ctx, r)
	}
	return o.permitted(ctx, mode, func(capability []byte) error {
		id.Capability = capability
		return o.osc.do(ctx, r)
	})
}

// Capability implements lockcache.Permitted.
func (v *cover) Capability() []byte { return v.capability }

// acquire asks for the lock of v, with a capability if it allows writing.
func (o *Object) acquire(ctx context.Context, v *cover, r *lockcache.Request) (g lockcache.Grant, err error) {
	if r.Mode == ldlm.PR {
		return o.osc.locks.Acquire(ctx, r)
	}
	err = o.permitted(ctx, permit.Write, func(capability []byte) (err error) {
		r.Capability, v.capability = capability, capability
		g, err = o.osc.locks.Acquire(ctx, r)
		return err
	})
	return g, err
}
