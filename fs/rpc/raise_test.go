package rpc_test

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// heldRequests are those that wait at a target until release.
type heldRequests struct {
	count   atomic.Int64
	release func()
}

// holdRequests makes the target's requests wait after they have run, but for GETXATTR. Precondition: the server has not been started.
func holdRequests(c *cluster) *heldRequests {
	released := make(chan struct{})
	h := &heldRequests{release: sync.OnceFunc(func() { close(released) })}
	c.target.serve = func(e *env.Env, call *rpc.Call) error {
		err := serveEcho(e, call)
		if call.Header.Op == wire.OpGetxattr {
			return err
		}
		h.count.Add(1)
		defer h.count.Add(-1)
		e.WillWait()
		select {
		case <-released:
		case <-call.Context().Done():
		}
		return err
	}
	return h
}

// want fails unless so many requests are held when nothing moves any more. Precondition: it runs in a synctest bubble.
func (h *heldRequests) want(t *testing.T, n int) {
	t.Helper()
	synctest.Wait()
	if got := h.count.Load(); got != int64(n) {
		t.Errorf("%d requests are at the target, want %d", got, n)
	}
}

func mustRead(t *testing.T, i *rpc.Import, size int) {
	r := rpc.Request{Op: wire.OpRead, Body: &wirepb.ReadRequest{Length: uint32(size)}, Into: make([]byte, size), UnderLock: true}
	want := make([]byte, size)
	pattern(want, 0)
	if err := i.Do(testContext(t), &r); err != nil || !bytes.Equal(r.Into, want) {
		t.Errorf("a read of %d bytes has brought %d, or other ones: %v", size, r.N, err)
	}
}

func mustCreate(t *testing.T, i *rpc.Import) {
	if err := i.Do(testContext(t), &rpc.Request{Op: wire.OpCreate}); err != nil {
		t.Error(err)
	}
}

func TestInFlightCanBeRaisedAsFarAsTheServerAllows(t *testing.T) {
	for _, allowed := range []int{rpc.DefaultInFlightMetadata, rpc.MaxInFlightLimit} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, "pipe")
			c.target.maxInFlight = uint32(allowed)
			held := holdRequests(c)
			c.start()
			i := c.connect(nil)
			var callers sync.WaitGroup
			for range 300 {
				callers.Go(func() { mustCreate(t, i) })
				callers.Go(func() { _ = i.Do(testContext(t), &rpc.Request{Op: wire.OpGetattr}) })
			}
			held.want(t, 2*rpc.DefaultInFlightMetadata)
			i.SetInFlight(i.InFlightMost(), i.InFlightMost())
			held.want(t, 2*allowed)
			held.release()
			callers.Wait()
			if n := i.Connects(); n != 1 {
				t.Errorf("%d connects to a server that allows %d", n, allowed)
			}
		})
	}
}

// Requests have taken their slots while the target allowed more. None is run twice, and the target cuts nobody off.
func TestRestartedServerAllowsFewerInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sent, unsent = 200, 50
		c := newCluster(t, "pipe")
		c.target.maxInFlight = rpc.MaxInFlightLimit
		held := holdRequests(c)
		c.start()
		i := c.connect(func(o *rpc.ImportOptions) { o.MaxInFlight = rpc.MaxInFlightLimit })
		var callers sync.WaitGroup
		for range sent {
			callers.Go(func() { mustCreate(t, i) })
		}
		held.want(t, sent)
		c.crash()
		synctest.Wait()
		for range unsent {
			callers.Go(func() { mustCreate(t, i) })
		}
		synctest.Wait()
		c.target.maxInFlight = 6
		c.restart()
		if err := echo(testContext(t), i, "beside the resent ones"); err != nil {
			t.Error(err)
		}
		held.want(t, sent)
		if err := echo(testContext(t), i, "after them"); err != nil {
			t.Error(err)
		}
		held.release()
		callers.Wait()
		if runs := c.target.disk.transno; runs != sent+unsent || i.Connects() != 2 {
			t.Errorf("%d requests have run, over %d connects", runs, i.Connects())
		}
	})
}

func TestBytesInFlightAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "pipe")
		c.target.maxInFlight = rpc.MaxInFlightLimit
		held := holdRequests(c)
		c.start()
		i := c.connect(func(o *rpc.ImportOptions) { o.Bulk, o.MaxInFlight = true, 64 })
		i.SetInFlightBytes(4 << 20)
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() { mustRead(t, i, 1<<20) })
		}
		held.want(t, 4)
		readers.Go(func() { _ = i.Do(testContext(t), &rpc.Request{Op: wire.OpRead, Into: make([]byte, 1<<20)}) })
		held.want(t, 5) // Lockless I/O and I/O under a lock never wait for each other.
		i.SetInFlightBytes(7 << 20)
		held.want(t, 8)
		held.release()
		readers.Wait()
	})
}
