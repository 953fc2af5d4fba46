package lockd

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
)

const (
	// demandPatience is for how many lock timeouts a client may reply that it needs more time.
	demandPatience = 8
	// demandPause is the wait before a client that has not complied is called again.
	demandPause = 20 * time.Millisecond
)

// Demand sends a callback that the client has to execute as it does the recall of a lock, and evicts the client by the same rules. The callback is
// repeated after a reply of kind Again and after a reconnect. Time does not count against the client while excused reports true.
// Demand reports false if the client is gone. Errors are ctx's, Stopping, and NotSystem if the client does not know the callback.
func (s *Server) Demand(ctx context.Context, cl *Client, r *rpc.Request, excused func() bool) (executed bool, err error) {
	for began := time.Now(); ; {
		called := time.Now()
		err := s.call(cl, r)
		if excused() {
			began = began.Add(time.Since(called) + demandPause)
		}
		silent, alone := cl.silence()
		switch kind := status.Of(err); {
		case err == nil:
			return true, nil
		case kind == status.NotSystem:
			return false, err
		case s.ctx.Err() != nil:
			return false, status.Stopping
		case cl.gone.Load():
			return false, nil
		case s.wasPaused():
			began = time.Now()
		case kind != status.Again && kind != status.NotConnected, alone && silent >= s.o.ReconnectGrace,
			time.Since(began) > demandPatience*s.ns.Limits().LockTimeout:
			s.evict(cl, fmt.Sprintf("it has not obeyed a %v for %v: %v", r.Op, time.Since(began).Round(time.Millisecond), err))
		}
		select {
		case <-time.After(demandPause):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// Notify makes one callback, whose failure has no consequence for the client. Without a connection it fails with status.NotConnected.
func (cl *Client) Notify(ctx context.Context, r *rpc.Request) error {
	p := cl.connection()
	if p == nil {
		return status.NotConnected
	}
	return p.Callback(ctx, r)
}
