package osc

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Reserve announces a Truncate, Punch or Fallocate that makes e zeros or cuts it off, and fails if the OST lacks the room that snapshots
// need for that. unsaved says that they need any, so that SaveAhead is due. It changes nothing, and waits as Punch does.
// An empty e withdraws the announcement. EndReservation must follow.
func (o *Object) Reserve(e extent.Extent, lock ldlm.Handle) (unsaved bool, err error) {
	if !o.osc.reserves.Load() {
		return false, nil
	}
	reply, err := o.reserve(&wirepb.ReserveRequest{Start: e.Start, End: e.End}, lock)
	o.reserved.Store(err == nil)
	return reply.UnsavedBytes > 0, err
}

// SaveAhead has the OST save what snapshots need of the bytes that were reserved. It fails if Reserve has.
func (o *Object) SaveAhead(e extent.Extent, lock ldlm.Handle) error {
	if !o.osc.reserves.Load() {
		return nil
	}
	if !o.reserved.Load() {
		return o.fail("reserve", e.Start, status.Errorf(status.NoSpace, "this copy could not reserve"))
	}
	_, err := o.reserve(&wirepb.ReserveRequest{Start: e.Start, End: e.End, Save: true}, lock)
	return err
}

// EndReservation says that the change which was reserved has been made or given up.
func (o *Object) EndReservation() { o.reserved.Store(false) }

func (o *Object) reserve(m *wirepb.ReserveRequest, lock ldlm.Handle) (*wirepb.ReserveReply, error) {
	m.Object = o.name(new(wirepb.Object))
	reply := new(wirepb.ReserveReply)
	for refused := uint64(0); ; refused = m.Lock { // The lock has another handle after the OST's recovery.
		var ok bool
		if m.Lock, ok = o.osc.remote(lock); !ok || (refused != 0 && m.Lock == refused) {
			return reply, o.fail("reserve", m.Start, errLost)
		}
		r := rpc.Request{Op: wire.OpReserve, Body: m, Reply: reply, UnderLock: m.Lock != 0}
		err := o.uninterrupted(ToWrite|OnDisk, func(ctx context.Context) error { return o.run(ctx, &r) })
		if m.Lock == 0 || !errors.Is(err, status.BadHandle) {
			return reply, err
		}
	}
}
