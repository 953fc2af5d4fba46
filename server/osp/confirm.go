package osp

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// This file has the round trips that expose a virtual machine which was put back with its memory: see package incarnation.

// confirmingOSTs is how many OSTs Confirm asks, so that one which has just died costs no wait.
const confirmingOSTs = 3

func (o *OSP) sharesHost() bool { return o.location.Load().Host == o.set.o.Proving.Host }

// serveConfirm replies to an OST that has a new connection of a client.
func (o *OSP) serveConfirm(e *env.Env, c *rpc.Call) error {
	if o.set.o.Proving == nil || !o.sharesHost() {
		return nil
	}
	e.WillWait()
	return o.set.o.Proving.Confirm(c.Context()) // The MDT would have been put back with this OST.
}

// Confirm makes a round trip to an OST on another host, and fails if that finds this MDT outdated. As at a start, OSTs that
// do not reply within firstContact count as down.
func (s *Set) Confirm(ctx context.Context) error {
	asking, done := context.WithTimeout(ctx, firstContact)
	defer done()
	var replies sync.WaitGroup
	asked := 0
	for _, o := range s.list() {
		justLost := time.Since(time.Unix(0, o.left.Load())) < firstContact
		if asked == confirmingOSTs || o.sharesHost() || !o.proofs.proves.Load() || !(o.up.Load() || justLost) {
			continue
		}
		asked++
		replies.Go(func() {
			if o.do(asking, &rpc.Request{Op: wire.OpPing}) == nil {
				done()
			}
		})
	}
	replies.Wait()
	if s.contradicted.Load() {
		return status.Errorf(status.Again, "%v", ErrOutdated)
	}
	return ctx.Err()
}
