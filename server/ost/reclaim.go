package ost

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// reclaimLimit bounds the wait of a write for the MDT to purge its trash. The writer's lock may be wanted meanwhile.
const reclaimLimit = 15 * time.Second

// retryWithRoom has the MDT purge its trash for a request that needs so many bytes and has been refused them. try asks for them again.
func (o *OST) retryWithRoom(ctx context.Context, e *env.Env, need uint64, try func() error) error {
	e.WillWait()
	ctx, cancel := context.WithTimeout(ctx, reclaimLimit)
	defer cancel()
	for {
		o.limits.mu.Lock()
		conn := o.limits.master
		o.limits.mu.Unlock()
		granted, _ := o.space.sums()
		m := &wirepb.ReclaimRequest{AvailBytes: min(need, 1<<62) + uint64(granted)}
		made := conn != nil && conn.Callback(ctx, &rpc.Request{Op: wire.OpReclaim, Body: m}) == nil
		if err := try(); err == nil || !made { // Else other writers have taken the room.
			return err
		}
	}
}

// admitWrite is space.take, with the room that the trash holds.
func (o *OST) admitWrite(e *env.Env, c *rpc.Call, g *grants, m *wirepb.WriteRequest) error {
	take := func() error { return o.space.take(g, m, len(c.Bulk)) }
	if take() == nil {
		return nil
	}
	return o.retryWithRoom(c.Context(), e, uint64(len(c.Bulk)), take)
}

// admitAllocation checks that so many bytes are free, or held by the trash, and promised to nobody.
func (o *OST) admitAllocation(e *env.Env, c *rpc.Call, length uint64) error {
	check := func(age time.Duration) error {
		granted, _ := o.space.sums()
		if free := o.space.within(age).Avail; length > free-min(free, uint64(granted)) {
			return status.NoSpace
		}
		return nil
	}
	if replayOf(c) != 0 || check(spaceAge) == nil {
		return nil
	}
	return o.retryWithRoom(c.Context(), e, length, func() error { return check(0) })
}
