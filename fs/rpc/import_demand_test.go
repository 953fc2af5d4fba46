package rpc_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

type holder struct {
	holds        bool
	disconnected atomic.Int64
}

func (h *holder) HoldsNothing() bool { return !h.holds }
func (h *holder) Disconnected()      { h.disconnected.Add(1) }

func (c *cluster) onDemand(t *testing.T) *rpc.Import {
	i, err := rpc.NewImport(c.options4(func(o *rpc.ImportOptions) { o.OnDemand = true }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeImport(t, i) })
	return i
}

func TestSuspendOnlyWhatIsUnused(t *testing.T) {
	eachTransport(t, func(t *testing.T, c *cluster) {
		release, held := make(chan struct{}), make(chan struct{})
		c.target.serve = func(e *env.Env, call *rpc.Call) error {
			if call.Header.Op != wire.OpGetattr {
				return serveEcho(e, call)
			}
			close(held)
			<-release
			return nil
		}
		c.start()
		ctx, i, h := testContext(t), c.onDemand(t), new(holder)
		i.NewInstance(7)
		if i.State() != rpc.StateIdle || !i.Untried() || i.Suspend(ctx, 0, h) {
			t.Fatalf("an import that nobody has used is %v", i.State())
		}
		done := make(chan error)
		go func() { done <- i.Do(ctx, &rpc.Request{Op: wire.OpGetattr, Body: &wirepb.GetattrRequest{}}) }()
		<-held
		if i.Untried() || i.Suspend(ctx, i.Requests(), h) {
			t.Error("untried or suspended with a request in flight")
		}
		close(release)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if i.Suspend(ctx, i.Requests()-1, h) {
			t.Error("suspended despite a request that the caller has not seen")
		}
		if i.Suspend(ctx, i.Requests(), &holder{holds: true}) {
			t.Error("suspended while something is held")
		}
		if !i.Suspend(ctx, i.Requests(), h) || i.State() != rpc.StateIdle || h.disconnected.Load() != 1 {
			t.Fatalf("an unused import is %v after %d disconnects", i.State(), h.disconnected.Load())
		}
		c.stop()
		c.restart()
		if err := echo(ctx, i, "again"); err != nil || i.Connects() != 2 {
			t.Errorf("after %d connects: %v", i.Connects(), err)
		}
	})
}

func TestRequestsRaceWithSuspend(t *testing.T) {
	eachTransport(t, func(t *testing.T, c *cluster) {
		c.start()
		ctx, i, h := testContext(t), c.onDemand(t), new(holder)
		for h.disconnected.Load() < 20 && !t.Failed() {
			requests := i.Requests()
			var g sync.WaitGroup
			for range 2 {
				g.Go(func() {
					if err := echo(ctx, i, "x"); err != nil {
						t.Error(err)
					}
				})
			}
			i.Suspend(ctx, requests, h)
			g.Wait()
		}
	})
}
