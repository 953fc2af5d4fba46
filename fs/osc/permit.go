package osc

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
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
	case *wirepb.ReserveRequest:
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

// Reissued implements lockcache.Reissuer. A lock outlives the open that it was granted for, and may serve a later one.
func (w owner) Reissued(p lockcache.Permitted) []byte {
	v := p.(*cover)
	capability := v.capability
	for _, o := range w.c.live.find(v.id, nil, nil) { // Their file may be closed.
		capability = permit.OfLaterKey(capability, o.permits.Show(&o.slot, o.permitName(), permit.Write))
	}
	return w.c.o.reissued(v.home.Load().file, v.id, capability)
}

// reissued returns what a recovery shows to write an object: older, unless the mount has a capability of a later key.
func (o *Options) reissued(file fid.FID, id fid.ObjectID, older []byte) []byte {
	if o.WriteCapability == nil {
		return older
	}
	return permit.OfLaterKey(older, o.WriteCapability(file, permit.Object{OST: uint32(o.Index), ID: id}))
}

// encodeChange is encode for the replay of a kept change without bulk, with a capability of the newest key.
func (k *kept) encodeChange(b []byte) []byte {
	var m interface {
		rpc.Message
		GetObject() *wirepb.Object
	}
	switch k.op {
	case wire.OpPunch:
		m = new(wirepb.PunchRequest)
	case wire.OpFallocate:
		m = new(wirepb.FallocateRequest)
	default:
		return append(b[:0], k.body...)
	}
	if err := m.UnmarshalVT(k.body); err != nil {
		panic(err) // keepChange has encoded it.
	}
	id := m.GetObject()
	id.Capability = k.obj.osc.o.reissued(k.obj.file, k.obj.id, id.Capability)
	return encode(b, m)
}

// acquire asks for the lock of v, with a capability if it allows writing.
func (o *Object) acquire(ctx context.Context, v *cover, r *lockcache.Request) (g lockcache.Grant, err error) {
	r.By = o.job.asker()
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
