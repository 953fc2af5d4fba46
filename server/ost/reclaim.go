package ost

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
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

// reclaimer makes room for a change by having the MDTs purge their trash.
type reclaimer struct {
	space *space
	mdts  *mdtLinks
}

// reclaim has the MDTs purge their trash, and reports whether need bytes were free and promised to nobody afterwards.
// It asks all at once, so that a silent one does not keep the others' trash from giving way.
func (r reclaimer) reclaim(ctx context.Context, e *env.Env, need uint64) bool {
	e.WillWait()
	ctx, cancel := context.WithTimeout(ctx, reclaimLimit)
	defer cancel()
	granted, _ := r.space.sums()
	m := &wirepb.ReclaimRequest{AvailBytes: min(need, 1<<62) + uint64(granted)}
	var hasRoom atomic.Bool
	var calls sync.WaitGroup
	for _, conn := range r.mdts.all() {
		calls.Go(func() {
			if conn.Callback(ctx, &rpc.Request{Op: wire.OpReclaim, Body: m}) == nil {
				hasRoom.Store(true)
				cancel()
			}
		})
	}
	calls.Wait()
	return hasRoom.Load()
}

// admit repeats try, which asks for need bytes, as long as the trash gives way: other writers may take the room first.
func (r reclaimer) admit(e *env.Env, c *rpc.Call, need uint64, try func() error) error {
	err := try()
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context(), reclaimLimit)
	defer cancel()
	for made := true; made && err != nil; err = try() {
		made = r.reclaim(ctx, e, need)
	}
	return err
}

// shouldRetry reports whether a change that has ended with err is worth repeating. Changes that were admitted side by side, or other users of the
// disk, can make the device refuse what was admitted.
func (r reclaimer) shouldRetry(e *env.Env, c *rpc.Call, need uint64, err error) bool {
	isFull := errors.Is(err, store.ErrNoSpace) || errors.Is(err, status.NoSpace) // The second is for the old bytes of snapshots.
	return isFull && replayOf(c) == 0 && r.reclaim(c.Context(), e, need)
}

// admitAllocation checks that so many bytes are free, or held by the trash, and promised to nobody.
func (r reclaimer) admitAllocation(e *env.Env, c *rpc.Call, length uint64) error {
	return r.admit(e, c, length, func() error {
		granted, _ := r.space.sums()
		if free := r.space.within(0).Avail; length > free-min(free, uint64(granted)) && replayOf(c) == 0 {
			return status.NoSpace
		}
		return nil
	})
}
