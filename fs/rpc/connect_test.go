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
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// TestServerCallsOnlyAfterItsAnswerToConnect: a target has something to tell a client, such as the recall of a lock, from the
// moment it admits it. The client knows the connection when it has the answer to CONNECT, and not before.
func TestServerCallsOnlyAfterItsAnswerToConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "pipe")
		called := make(chan error, 1)
		c.target.connecting = func(conn *rpc.Conn) {
			go func() {
				err := conn.Callback(t.Context(), &rpc.Request{Op: wire.OpBlockingAST})
				select {
				case called <- err:
				default: // of a later connection
				}
			}()
			time.Sleep(time.Millisecond) // of the fake clock: the call has left, or waits
		}
		c.start()
		var calls atomic.Int64
		i, err := rpc.NewImport(c.options4(func(o *rpc.ImportOptions) {
			o.Callback = func(*env.Env, *rpc.Call) error { calls.Add(1); return nil }
		}))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := i.Connect(ctx); err != nil {
			t.Error(err)
		}
		if err := <-called; err != nil || calls.Load() != 1 {
			t.Errorf("the target's first call: %v; %d calls came", err, calls.Load())
		}
		closeImport(t, i)
		c.stop()
	})
}

// network is a transport on which some addresses do not answer, and others answer late.
type network struct {
	rpc.Transport
	silent map[string]bool
	late   time.Duration
	tries  atomic.Int64
}

func (n *network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n.tries.Add(1)
	if n.silent[addr] {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	select {
	case <-time.After(n.late):
		return n.Transport.Dial(ctx, addr)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// TestDeadAddressesAreLeftSoon: a target has addresses in several networks, of which some are down.
func TestDeadAddressesAreLeftSoon(t *testing.T) {
	for name, at := range map[string]struct {
		silent      []string
		late, limit time.Duration
	}{
		"two dead ones before the good one": {silent: []string{"dead1", "dead2"}, limit: 4 * time.Second},
		"one dead, the other far away":      {silent: []string{"dead1"}, late: 4 * time.Second, limit: 30 * time.Second},
		"the only one is far away":          {late: 9 * time.Second, limit: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "pipe")
				c.start()
				n := &network{Transport: c.transport, silent: map[string]bool{}, late: at.late}
				for _, a := range at.silent {
					n.silent[a] = true
				}
				i, err := rpc.NewImport(c.options4(func(o *rpc.ImportOptions) {
					o.Transport, o.Addresses = n, append(at.silent, c.addr)
				}))
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), at.limit)
				defer cancel()
				began := time.Now()
				if err := i.Connect(ctx); err != nil {
					t.Errorf("after %v and %d tries: %v", time.Since(began), n.tries.Load(), err)
				}
				t.Logf("connected after %v and %d tries", time.Since(began), n.tries.Load())
				closeImport(t, i)
				c.stop()
			})
		})
	}
}

// TestEvictionIsToldAfterHalfAConnect: the try that would have told of the eviction makes a new export, and its answer is lost.
func TestEvictionIsToldAfterHalfAConnect(t *testing.T) {
	c, ctx := newCluster(t, "tcp"), testContext(t)
	var lose atomic.Bool
	var current atomic.Pointer[rpc.Conn]
	c.target.connecting = func(conn *rpc.Conn) {
		if current.Store(conn); lose.Swap(false) {
			conn.Close()
		}
	}
	c.start()
	recovered := make(chan bool, 3)
	c.connect(func(o *rpc.ImportOptions) {
		o.Bulk, o.OnConnect = false, func(r *wirepb.ConnectReply) { recovered <- r.Recovered }
	})
	<-recovered
	for _, evicted := range []bool{false, true} {
		if lose.Store(true); evicted {
			c.target.evict()
		}
		current.Load().Close()
		select {
		case got := <-recovered:
			if got == evicted {
				t.Errorf("evicted %v, and told that the export has survived: %v", evicted, got)
			}
		case <-ctx.Done():
			t.Fatal("no connect")
		}
	}
}
