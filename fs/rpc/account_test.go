package rpc_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
)

// A node at its bound of memory is slowed and no more: reads wait, other requests pass them, and none fails.
func TestNodeAtItsMemoryWaits(t *testing.T) {
	c, reg, gate := newCluster(t, "tcp"), stats.NewRegistry(), make(chan struct{})
	var reading atomic.Int64
	c.options.Stats = reg
	c.target.serve = func(e *env.Env, call *rpc.Call) error {
		if call.Header.Op == wire.OpRead {
			defer reading.Add(-1)
			if n := reading.Add(1); n > 5 {
				t.Errorf("%d reads at once in 24 MiB", n)
			}
			<-gate
		}
		return serveEcho(e, call)
	}
	c.start()
	if err := reg.Walk("rpc.server.max_node_memory_mb", func(e stats.Entry) error { return e.Set("32") }); err != nil {
		t.Fatal(err)
	}
	ctx := testContext(t)
	var readers sync.WaitGroup
	for n := range 3 {
		i := c.connect(func(o *rpc.ImportOptions) { o.Bulk, o.UUID[1] = true, byte(n) })
		for range 100 {
			readers.Go(func() {
				if err := i.Do(ctx, &rpc.Request{Op: wire.OpRead}); err != nil {
					t.Error(err)
				}
			})
		}
	}
	for reg.Counter("rpc.server.memory_waits", "").Load() < 3 && ctx.Err() == nil {
		<-time.After(time.Millisecond)
	}
	if err := echo(ctx, c.connect(func(o *rpc.ImportOptions) { o.UUID[2] = 1 }), "passes"); err != nil {
		t.Error(err)
	}
	close(gate)
	readers.Wait()
}

// Reads that wait for a lock must not keep out the write with which the same node gives it back.
func TestWaitingRequestsLeaveMemoryToOthers(t *testing.T) {
	const reads = 6 // Five fit.
	c, reg, ctx := newCluster(t, "tcp"), stats.NewRegistry(), testContext(t)
	waiting, written := make(chan struct{}, reads), make(chan struct{})
	c.options.Stats = reg
	c.target.serve = func(e *env.Env, call *rpc.Call) error {
		if call.Header.Op == wire.OpRead {
			e.WillWait()
			waiting <- struct{}{}
			<-written
		}
		return nil
	}
	c.start()
	if err := reg.Walk("rpc.server.max_node_memory_mb", func(e stats.Entry) error { return e.Set("32") }); err != nil {
		t.Fatal(err)
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	defer close(written)
	var i *rpc.Import
	for n := range reads {
		i = c.connect(func(o *rpc.ImportOptions) { o.Bulk, o.UUID[1] = true, byte(n) })
		readers.Go(func() {
			if err := i.Do(ctx, &rpc.Request{Op: wire.OpRead}); err != nil {
				t.Error(err)
			}
		})
		select {
		case <-waiting:
		case <-ctx.Done():
			t.Fatalf("read %d stops its connection", n)
		}
	}
	if err := i.Do(ctx, &rpc.Request{Op: wire.OpWrite}); err != nil {
		t.Error(err)
	}
}

// A target holds the replays of one mount until those with lower transnos have come from another one, of the same node.
func TestHeldReplaysKeepNoOtherMountOut(t *testing.T) {
	const fit = 5
	c, reg, ctx := newCluster(t, "tcp"), stats.NewRegistry(), testContext(t)
	held := make(chan *rpc.Call, fit+1)
	c.options.Stats = reg
	c.target.recovering = func(uint64) bool { return true }
	c.target.serve = func(_ *env.Env, call *rpc.Call) error {
		if call.Header.Op != wire.OpReplay {
			return nil
		}
		held <- call
		return rpc.ErrHeld
	}
	c.start()
	if err := reg.Walk("rpc.server.max_node_memory_mb", func(e stats.Entry) error { return e.Set("32") }); err != nil {
		t.Fatal(err)
	}
	var senders sync.WaitGroup
	defer senders.Wait()
	var last *rpc.Import
	for mount, replays := range []int{fit, 1} {
		i := c.connect(func(o *rpc.ImportOptions) { o.UUID[1] = byte(mount) })
		last = i
		for range replays {
			senders.Go(func() { _ = i.Do(ctx, &rpc.Request{Op: wire.OpReplay, Bulk: [][]byte{make([]byte, wire.BulkMax)}}) })
			select {
			case call := <-held:
				defer call.Finish(nil)
			case <-ctx.Done():
				t.Fatalf("a replay of mount %d stays unread", mount)
			}
		}
	}
	if err := last.Do(ctx, &rpc.Request{Op: wire.OpCancel}); err != nil {
		t.Errorf("a cancel beside the held replays: %v", err)
	}
}

// Five reads of the largest size would take all that the node may have.
func TestReadIsChargedItsLength(t *testing.T) {
	const reads = 200
	c, reg, ctx := newCluster(t, "tcp"), stats.NewRegistry(), testContext(t)
	c.options.Stats = reg
	c.target.maxInFlight = rpc.MaxInFlightLimit
	held := holdRequests(c)
	c.start()
	if err := reg.Walk("rpc.server.max_node_memory_mb", func(e stats.Entry) error { return e.Set("32") }); err != nil {
		t.Fatal(err)
	}
	i := c.connect(func(o *rpc.ImportOptions) { o.Bulk, o.MaxInFlight = true, reads })
	var readers sync.WaitGroup
	for range reads {
		readers.Go(func() { mustRead(t, i, 4096) })
	}
	for held.count.Load() < reads && ctx.Err() == nil {
		<-time.After(time.Millisecond)
	}
	held.release()
	readers.Wait()
}
