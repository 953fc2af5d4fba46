package rpc_test

import (
	"context"
	"maps"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/rpc"
)

// multihomed is a network in which a server has the addresses "a" and "b", and "dead", where nobody listens.
type multihomed struct {
	rpc.Transport
	server string

	mu    sync.Mutex
	conns map[*homedConn]string // the open ones, with their addresses; guarded by mu
	dead  int                   // tries of that address; guarded by mu
}

type homedConn struct {
	net.Conn
	m *multihomed
}

func (m *multihomed) Dial(ctx context.Context, address string) (net.Conn, error) {
	if address == "dead" {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.dead++
		return nil, syscall.ECONNREFUSED
	}
	nc, err := m.Transport.Dial(ctx, m.server)
	if err != nil {
		return nil, err
	}
	c := &homedConn{nc, m}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns[c] = address
	return c, nil
}

func (c *homedConn) Close() error {
	c.m.mu.Lock()
	delete(c.m.conns, c)
	c.m.mu.Unlock()
	return c.Conn.Close()
}

// want fails unless the addresses have so many connections, the control connection included, when nothing moves any more.
func (m *multihomed) want(t *testing.T, when string, want map[string]int) {
	t.Helper()
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	got := map[string]int{}
	for _, address := range m.conns {
		got[address]++
	}
	if !maps.Equal(got, want) {
		t.Errorf("%s: connections %v, want %v", when, got, want)
	}
}

// cut breaks one connection to an address.
func (m *multihomed) cut(address string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c, a := range m.conns {
		if a == address {
			c.Conn.Close()
			return
		}
	}
}

// loaded is an import with four bulk connections, which all have reads in flight until finish.
type loaded struct {
	*multihomed
	i      *rpc.Import
	finish func()
}

func newLoaded(t *testing.T) loaded {
	c := newCluster(t, "pipe")
	held := holdRequests(c)
	c.start()
	m := &multihomed{Transport: c.transport, server: c.addr, conns: map[*homedConn]string{}}
	i := c.connect(func(o *rpc.ImportOptions) {
		o.Transport, o.Addresses = m, []string{"a", "dead", "b"}
		o.Bulk, o.MaxInFlight = true, 16
	})
	i.SetConnsPerPeer(4)
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() { mustRead(t, i, 4096) })
	}
	m.want(t, "with small reads", map[string]int{"a": 2})
	for range 12 {
		readers.Go(func() { mustRead(t, i, 1<<20) })
		synctest.Wait()
	}
	m.want(t, "under load", map[string]int{"a": 3, "b": 2})
	if m.dead != 1 {
		t.Errorf("the dead address was tried %d times", m.dead)
	}
	return loaded{m, i, func() {
		held.release()
		readers.Wait()
	}}
}

func (l loaded) wantConnects(t *testing.T, want uint64) {
	t.Helper()
	if got := l.i.Connects(); got != want {
		t.Errorf("%d connects, want %d", got, want)
	}
}

func TestBulkConnectionsFollowTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoaded(t)
		l.finish()
		l.i.SetConnsPerPeer(2)
		time.Sleep(12 * time.Second) // fake time
		l.want(t, "with a lower limit", map[string]int{"a": 2, "b": 1})
		time.Sleep(time.Minute)
		l.want(t, "when idle", map[string]int{"a": 2})
		mustRead(t, l.i, 1<<20)
		l.wantConnects(t, 1)
	})
}

// Only a new generation keeps the lost requests from taking effect later.
func TestLossOfABusyBulkConnectionEndsAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoaded(t)
		l.i.SetConnsPerPeer(1)
		l.cut("b")
		time.Sleep(time.Second) // fake time
		l.want(t, "after the loss", map[string]int{"a": 2})
		l.finish()
		l.wantConnects(t, 2)
	})
}

func TestLossOfAnIdleBulkConnectionEndsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLoaded(t)
		l.finish()
		l.cut("b")
		time.Sleep(time.Second) // fake time
		l.want(t, "after the loss", map[string]int{"a": 3, "b": 1})
		l.wantConnects(t, 1)
	})
}
