package ost

import (
	"context"
	"errors"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// reclaimLimit bounds the wait of a write for the MDT to purge its trash. The writer's lock may be wanted meanwhile.
const reclaimLimit = 15 * time.Second

// reclaim has the MDT purge its trash, and reports whether need bytes were free and promised to nobody afterwards.
func (o *OST) reclaim(ctx context.Context, e *env.Env, need uint64) bool {
	e.WillWait()
	ctx, cancel := context.WithTimeout(ctx, reclaimLimit)
	defer cancel()
	conn := o.limits.masterConn()
	granted, _ := o.space.sums()
	m := &wirepb.ReclaimRequest{AvailBytes: min(need, 1<<62) + uint64(granted)}
	return conn != nil && conn.Callback(ctx, &rpc.Request{Op: wire.OpReclaim, Body: m}) == nil
}

// admitWithTrash repeats admit, which asks for need bytes, as long as the trash gives way: other writers may take the room first.
func (o *OST) admitWithTrash(e *env.Env, c *rpc.Call, need uint64, admit func() error) error {
	err := admit()
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context(), reclaimLimit)
	defer cancel()
	for made := true; made && err != nil; err = admit() {
		made = o.reclaim(ctx, e, need)
	}
	return err
}

// reclaimAfter reports whether a change that has ended with err is worth repeating. Changes that were admitted side by side, or other users of the
// disk, can make the device refuse what was admitted.
func (o *OST) reclaimAfter(e *env.Env, c *rpc.Call, need uint64, err error) bool {
	return errors.Is(err, store.ErrNoSpace) && replayOf(c) == 0 && o.reclaim(c.Context(), e, need)
}

// admitAllocation checks that so many bytes are free, or held by the trash, and promised to nobody.
func (o *OST) admitAllocation(e *env.Env, c *rpc.Call, length uint64) error {
	return o.admitWithTrash(e, c, length, func() error {
		granted, _ := o.space.sums()
		if free := o.space.within(0).Avail; length > free-min(free, uint64(granted)) && replayOf(c) == 0 {
			return status.NoSpace
		}
		return nil
	})
}
