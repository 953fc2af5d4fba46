package rpc_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
)

// leaseGate waits for a verdict once its lease has expired.
type leaseGate struct {
	expired, asked atomic.Bool
	decided        chan struct{}
	renewed        bool
}

func (g *leaseGate) Pass() bool {
	if !g.expired.Load() {
		return true
	}
	g.asked.Store(true)
	<-g.decided
	return g.renewed
}

func TestNothingLeavesWithoutTheLease(t *testing.T) {
	for _, frame := range []string{"connect", "reply", "ping", "callback"} {
		for verdict, renewed := range map[string]bool{"renewed": true, "deposed": false} {
			t.Run(frame+"/"+verdict, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testGate(t, frame, &leaseGate{decided: make(chan struct{}), renewed: renewed}) })
			})
		}
	}
}

func testGate(t *testing.T, frame string, gate *leaseGate) {
	c := newCluster(t, "pipe")
	var conn atomic.Pointer[rpc.Conn]
	c.target.connecting = conn.Store
	c.target.serve = func(*env.Env, *rpc.Call) error { return nil }
	l, err := c.transport.Listen(c.addr)
	if err != nil {
		t.Fatal(err)
	}
	server := rpc.NewServer(rpc.ServerOptions{Find: func(string) (rpc.Target, error) { return &rpc.Gated{Target: c.target, Gate: gate}, nil }})
	c.server, c.served = server, make(chan error, 1)
	go func() { c.served <- server.Serve(l) }()
	i := c.connect(nil)
	time.Sleep(time.Millisecond)
	var connected atomic.Bool
	before := i.LastHeard()
	arrived := func() bool { synctest.Wait(); return connected.Load() || i.LastHeard().After(before) }
	gate.expired.Store(true)
	switch frame {
	case "connect":
		other, err := rpc.NewImport(c.options4(func(o *rpc.ImportOptions) { o.UUID[0]++ }))
		if err != nil {
			t.Fatal(err)
		}
		defer closeImport(t, other)
		go func() { connected.Store(other.Connect(t.Context()) == nil) }()
	case "reply":
		go i.Do(t.Context(), &rpc.Request{Op: wire.OpSync})
	case "callback":
		go conn.Load().Callback(t.Context(), &rpc.Request{Op: wire.OpBlockingAST})
	case "ping":
		time.Sleep(5 * time.Second)
	}
	if time.Sleep(time.Second); arrived() || !gate.asked.Load() {
		t.Error("the frame has not waited at the gate")
	}
	close(gate.decided)
	if time.Sleep(time.Second); arrived() != gate.renewed {
		t.Errorf("after the verdict: arrived %v", arrived())
	}
}
