package rpc_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
)

// hangingUp is a network that, once told, ends a connection with its next frame, and lets the sender run on late.
type hangingUp struct {
	rpc.Transport
	told  atomic.Bool
	dials atomic.Int32
}

type hangingUpConn struct {
	net.Conn
	of *hangingUp
}

func (h *hangingUp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	h.dials.Add(1)
	nc, err := h.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &hangingUpConn{nc, h}, nil
}

func (c *hangingUpConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.of.told.Swap(false) {
		_ = c.Close()
		<-time.After(time.Second)
	}
	return n, err
}

// A client that has said good-bye does not come back when the target hangs up: that would leave an export which the next recovery waits for.
func TestNoReconnectAfterDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "pipe")
		c.start()
		network := &hangingUp{Transport: c.transport}
		i := c.connect(func(o *rpc.ImportOptions) { o.Transport = network })
		before := network.dials.Load()
		network.told.Store(true)
		closeImport(t, i)
		if n := network.dials.Load() - before; n != 0 {
			t.Errorf("%d connections were made after DISCONNECT", n)
		}
		c.stop()
	})
}

// A client that is closed before requests flow still ends the export that its CONNECT has made.
func TestCloseDuringFirstConnectDisconnects(t *testing.T) {
	for name, recovering := range map[string]bool{"slow reply": false, "recovery window": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "pipe")
				c.start()
				over := make(chan struct{})
				c.target.connecting = func(*rpc.Conn) { <-time.After(100 * time.Millisecond) }
				c.target.recovering = func(uint64) bool { return recovering }
				c.target.serve = func(*env.Env, *rpc.Call) error { <-over; return nil }
				i, err := rpc.NewImport(c.options4(func(o *rpc.ImportOptions) { o.Bulk, o.Replay = true, true }))
				if err != nil {
					t.Fatal(err)
				}
				go i.Connect(t.Context())
				synctest.Wait()
				closeImport(t, i)
				if n := c.target.disconnects.Load(); n != 1 {
					t.Errorf("%d DISCONNECTs, want 1", n)
				}
				close(over)
				c.stop()
			})
		})
	}
}
