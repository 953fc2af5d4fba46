package osp

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Number is the OST's index, for who has no use for its type.
func (o *OSP) Number() uint32 { return uint32(o.index) }

// Up reports whether the OST answers.
func (o *OSP) Up() bool { return o.up.Load() }

// QuotaSerial is the highest serial that the OST had from any quota master when it was last connected.
func (o *OSP) QuotaSerial() uint64 { return o.quotaSerial.Load() }

// Quota hands a question of the quota master to the OST.
func (o *OSP) Quota(ctx context.Context, m *wirepb.QuotaSlaveRequest, r *wirepb.QuotaSlaveReply) error {
	if err := o.set.o.Device.Err(); err != nil { // The master's memory may hold limits that the device has discarded.
		return err
	}
	ctx, cancel := o.whileUp(ctx)
	defer cancel()
	return o.do(ctx, &rpc.Request{Op: wire.OpQuotaSlave, Body: m, Reply: r})
}

// asked serves the OST's calls.
func (o *OSP) asked(e *env.Env, c *rpc.Call) error {
	if c.Header.Op == wire.OpProve {
		return o.serveConfirm(e, c)
	}
	if c.Header.Op == wire.OpReclaim && o.set.o.Reclaim != nil {
		var m wirepb.ReclaimRequest
		if err := c.Decode(&m); err != nil {
			return err
		}
		e.WillWait()
		return o.set.o.Reclaim(c.Context(), o, m.AvailBytes)
	}
	if c.Header.Op != wire.OpQuotaAsk || o.set.o.Ask == nil {
		return status.NotSystem
	}
	if o.set.o.Device.Err() != nil {
		return status.Stopping
	}
	var m wirepb.QuotaAsk
	if err := c.Decode(&m); err != nil {
		return err
	}
	r := &wirepb.QuotaAskReply{}
	c.Reply = r
	return o.set.o.Ask(c.Context(), uint32(o.index), &m, r)
}

// catching is who waits until the log has been worked off.
type catching struct {
	mu      sync.Mutex
	waiting []chan struct{} // guarded by mu
}

// wait returns a channel that is closed when a pass over the log that begins later has left nothing to send.
func (c *catching) wait() chan struct{} {
	ch := make(chan struct{})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, ch)
	return ch
}

// begin takes out who waited when a pass begins; ended tells them.
func (c *catching) begin() []chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.waiting
	c.waiting = nil
	return list
}

// again puts them back: the pass has left something.
func (c *catching) again(list []chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, list...)
}

// CatchUp waits until every OST that answers has destroyed the objects and changed the owners that follow from all transactions published
// so far; until ctx ends.
func (s *Set) CatchUp(ctx context.Context) error {
	owed := s.owed.Load()
	if owed == s.caught.Load() {
		return nil
	}
	if err := s.o.Device.WaitCommitted(ctx, s.o.Device.Last()); err != nil {
		return err
	}
	var errs []error
	waits := make(map[*OSP]chan struct{})
	for _, o := range s.list() {
		if o.up.Load() {
			waits[o] = o.caught.wait()
			wake(o.logWake)
		}
	}
	for o, ch := range waits {
		select {
		case <-ch:
		case <-o.presence.current().Done():
		case <-ctx.Done():
			errs = append(errs, fmt.Errorf("osp: waiting for what an OST has to destroy: %w", ctx.Err()))
		}
	}
	err := errors.Join(errs...)
	if err == nil {
		s.caught.Store(owed)
	}
	return err
}
