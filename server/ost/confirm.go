package ost

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
)

// confirmRetry is the pause after the MDT has not confirmed.
const confirmRetry = 100 * time.Millisecond

// confirmations guards against a virtual machine that is rolled back with its memory: see package incarnation. Each new connection
// of a client draws a ticket. A reply of the MDT confirms all tickets that were drawn before the MDT was called.
type confirmations struct {
	drawn, confirmed atomic.Uint64
	wake             chan struct{}   // tells run of a new ticket; capacity 1
	ctx              context.Context // ends when the OST stops
	stop             context.CancelFunc

	mu    sync.Mutex
	moved chan struct{} // closed when confirmed rises; guarded by mu
}

func newConfirmations(ctx context.Context) *confirmations {
	c := &confirmations{wake: make(chan struct{}, 1), moved: make(chan struct{})}
	c.ctx, c.stop = context.WithCancel(ctx)
	return c
}

func (c *confirmations) draw() (ticket uint64) {
	ticket = c.drawn.Add(1)
	select {
	case c.wake <- struct{}{}:
	default:
	}
	return ticket
}

// run confirms tickets until stop. callMDT makes one round trip.
func (c *confirmations) run(callMDT func(context.Context) error) {
	var retry <-chan time.Time
	for {
		select {
		case <-c.wake:
		case <-retry:
		case <-c.ctx.Done():
			return
		}
		ticket := c.drawn.Load() // Before the call, which says nothing about later connections.
		if callMDT(c.ctx) != nil {
			retry = time.After(confirmRetry)
			continue
		}
		c.mu.Lock()
		c.confirmed.Store(ticket)
		close(c.moved)
		c.moved = make(chan struct{})
		c.mu.Unlock()
	}
}

// await returns nil when a ticket is confirmed.
func (c *confirmations) await(ctx context.Context, ticket uint64) error {
	for {
		c.mu.Lock()
		moved := c.moved
		c.mu.Unlock()
		if ticket <= c.confirmed.Load() {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return status.NotConnected
		case <-c.ctx.Done():
			return status.Stopping
		}
	}
}

// callMDT makes a round trip on the connection of MDT 0. An MDT that stores no positions could not tell, and is not called.
func (o *OST) callMDT(ctx context.Context) error {
	if o.standing.of(firstGroup).mdt.IsZero() {
		return nil
	}
	conn := o.mdts.first()
	if conn == nil {
		return status.NotConnected
	}
	return conn.Callback(ctx, &rpc.Request{Op: wire.OpProve})
}

// reportSyncs tells the MDT the last transno whenever an fsync begins, until ctx ends. If the OST's virtual machine is rolled back before
// the next poll, the MDT still knows that writes are missing. No fsync waits for the report, so a flush never depends on the MDT.
func (o *OST) reportSyncs(ctx context.Context) {
	for {
		select {
		case <-o.syncBegun:
		case <-ctx.Done():
			return
		}
		if conn := o.mdts.first(); conn != nil && !o.standing.of(firstGroup).mdt.IsZero() {
			_ = conn.Callback(ctx, &rpc.Request{Op: wire.OpProve, Transno: wire.Transno(o.Newest())}) // The next poll tells the same.
		}
	}
}

// lastReportTime bounds ReportLastPosition, so that a silent MDT does not delay a stop.
const lastReportTime = 500 * time.Millisecond

// ReportLastPosition tells the MDT how far an OST that is about to stop has come. Without that, a snapshot from after the MDT's
// last poll would pass for current.
func (o *OST) ReportLastPosition(ctx context.Context) {
	conn := o.mdts.first()
	if conn == nil || o.o.Device.Err() != nil || o.standing.of(firstGroup).mdt.IsZero() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastReportTime)
	defer cancel()
	_ = o.ofd.Transnos.Flush(ctx) // An earlier position is true as well.
	at := o.statePosition()
	_ = conn.Callback(ctx, &rpc.Request{Op: wire.OpProve, Body: &wirepb.ProveRequest{Ost: at.Wire()}})
}

// noteSync wakes reportSyncs.
func (o *OST) noteSync() {
	select {
	case o.syncBegun <- struct{}{}:
	default:
	}
}

// awaitConfirmed holds a request that no lock of its client covers until that client's connection is confirmed. Nobody else has
// written under the locks that a client still holds, so their requests need not wait, and a flush never depends on the MDT.
func (o *OST) awaitConfirmed(ctx context.Context, e *env.Env, x *target.Export) error {
	ticket := peerOf(x).ticket.Load()
	if ticket == 0 || o.t.Recovering() { // Recovery follows the admission.
		return nil
	}
	if ticket > o.confirmations.confirmed.Load() {
		e.WillWait()
		if err := o.confirmations.await(ctx, ticket); err != nil {
			return err
		}
	}
	if o.standing.outdated.Load() { // After the ticket: the MDT's new connection decides this before it confirms.
		return status.NotConnected
	}
	return nil
}
