package target_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/server/target"
)

// clientHost is the network of a host that can fail without a word to its peers.
type clientHost struct {
	rpc.Transport
	// A host that is down sends nothing. One that has also rebooted resets a connection as soon as something arrives on it.
	isDown, hasRebooted atomic.Bool
}

func (h *clientHost) Dial(ctx context.Context, address string) (net.Conn, error) {
	if h.isDown.Load() {
		return nil, net.ErrClosed
	}
	conn, err := h.Transport.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return hostConn{Conn: conn, host: h}, nil
}

type hostConn struct {
	net.Conn
	host *clientHost
}

func (c hostConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.host.hasRebooted.Load() {
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

func (c hostConn) Write(b []byte) (int, error) {
	if c.host.isDown.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestPredecessorThatSeemsConnectedIsEvictedOnlyIfItsHostResets(t *testing.T) {
	for _, c := range []struct {
		name                string
		isDown, hasRebooted bool
		wantExports         int
	}{
		{name: "rebooted", isDown: true, hasRebooted: true, wantExports: 1},
		{name: "silent", isDown: true, wantExports: 2},
		{name: "alive", wantExports: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, target.Options{})
				host := &clientHost{Transport: f.pipe}
				first, err := rpc.NewImport(rpc.ImportOptions{
					Transport: host, Addresses: []string{"mds"}, FSName: "strake", Target: name,
					UUID: [16]byte{1}, Kind: rpc.KindClient, Peer: "host:/mnt (pid 1)",
				})
				if err != nil {
					t.Fatal(err)
				}
				defer f.close(first)
				if err := first.Connect(t.Context()); err != nil {
					t.Fatal(err)
				}
				host.isDown.Store(c.isDown)
				host.hasRebooted.Store(c.hasRebooted)

				second := f.dial(rpc.ImportOptions{Peer: "host:/mnt (pid 2)"})
				if err := second.Connect(t.Context()); err != nil {
					t.Fatal(err)
				}
				if got := f.target.Count(); got != c.wantExports {
					t.Errorf("the target has %d exports, want %d", got, c.wantExports)
				}
			})
		})
	}
}
