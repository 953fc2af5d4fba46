package osp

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
	"github.com/strakefs/strake/server/internal/incarnation"
)

// This file has the round trips that expose a virtual machine which was rolled back with its memory: see package incarnation.

// confirmingOSTs is how many OSTs Confirm asks, so that one which has just died costs no wait.
const confirmingOSTs = 3

// reconnectTime is how long an OST that has fallen silent may merely need a new connection.
const reconnectTime = 20 * time.Second

func (o *OSP) sharesHost() bool { return o.location.Load().Host == o.set.o.Proving.Host }

// serveConfirm replies to an OST that has a new connection of a client. A call with a transno only reports an fsync, and package rpc has noted it.
// A call with a position comes from an OST that stops.
func (o *OSP) serveConfirm(e *env.Env, c *rpc.Call) error {
	var m wirepb.ProveRequest
	if err := c.Decode(&m); err != nil {
		return err
	}
	if m.Ost != nil {
		o.seeLastPosition(incarnation.FromWire(m.Ost))
		return nil
	}
	if c.Header.Transno != 0 || o.set.o.Proving == nil || !o.sharesHost() {
		return nil
	}
	e.WillWait()
	return o.set.o.Proving.Confirm(c.Context()) // The MDT would have been rolled back with this OST.
}

// Confirm makes a round trip to an OST on another host, and fails if that finds this MDT outdated. As at a start, OSTs that
// do not reply on a new connection within firstContact count as down.
func (s *Set) Confirm(ctx context.Context) error {
	if witnesses := s.witnesses(); !pingAny(ctx, witnesses) {
		for _, o := range witnesses { // A connection that is out of step is silent, and would take ten seconds to fail.
			if c, ok := o.remote.(reconnecter); ok && o.reachable() {
				c.Reconnect()
			}
		}
		pingAny(ctx, witnesses)
	}
	if s.contradicted.Load() {
		return status.Errorf(status.Again, "%v", ErrOutdated)
	}
	return ctx.Err()
}

// witnesses returns some OSTs on other hosts that store the MDT's position, and may reply.
func (s *Set) witnesses() []*OSP {
	var up, silent []*OSP
	for _, o := range s.list() {
		switch {
		case o.sharesHost() || !o.proofs.proves.Load():
		case o.up.Load():
			up = append(up, o)
		case o.reachable() || time.Since(time.Unix(0, o.left.Load())) < reconnectTime:
			silent = append(silent, o)
		}
	}
	all := append(up, silent...)
	return all[:min(len(all), confirmingOSTs)]
}

// pingAny reports whether one of the OSTs replies within firstContact.
func pingAny(ctx context.Context, osts []*OSP) bool {
	ctx, cancel := context.WithTimeout(ctx, firstContact)
	defer cancel()
	var replied atomic.Bool
	var pings sync.WaitGroup
	for _, o := range osts {
		pings.Go(func() {
			if o.do(ctx, &rpc.Request{Op: wire.OpPing}) == nil {
				replied.Store(true)
				cancel()
			}
		})
	}
	pings.Wait()
	return replied.Load()
}
