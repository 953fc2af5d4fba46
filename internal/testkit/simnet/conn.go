package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// segment is one write on its way, or without data the end of the stream.
type segment struct {
	data    []byte
	arrives time.Time
}

// conn is one end of a connection. One goroutine reads at a time.
type conn struct {
	network       *Network
	owner         *Endpoint
	peer          *conn
	local, remote netip.AddrPort
	changed       chan struct{} // wakes the reader; capacity 1
	timer         *time.Timer   // the reader's

	// These are guarded by Network.mu.
	inbox                       []segment
	closed, broken              bool
	readDeadline, writeDeadline time.Time
}

func (n *Network) newConnLocked(owner *Endpoint, local, remote netip.AddrPort) *conn {
	c := &conn{network: n, owner: owner, local: local, remote: remote, changed: make(chan struct{}, 1), timer: time.NewTimer(0)}
	n.conns[c] = true
	return c
}

func (c *conn) wake() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		n, until, err := c.take(b)
		switch {
		case err == io.EOF:
			return 0, err
		case err != nil:
			return 0, opError("read", c.remote, err)
		case n > 0 || len(b) == 0:
			return n, nil
		case until.IsZero():
			<-c.changed
			continue
		}
		c.timer.Reset(time.Until(until))
		select {
		case <-c.changed:
		case <-c.timer.C:
		}
		c.timer.Stop()
	}
}

// take reads what has arrived. If nothing has, until is when to look again, or zero if only a change can help.
func (c *conn) take(b []byte) (n int, until time.Time, err error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	switch {
	case c.closed:
		return 0, until, net.ErrClosed
	case c.broken:
		return 0, until, syscall.ECONNRESET
	case passed(c.readDeadline):
		return 0, until, os.ErrDeadlineExceeded
	case len(c.inbox) == 0, c.network.cuts[link{c.remote.Addr(), c.local.Addr()}]:
		return 0, c.readDeadline, nil
	}
	first := &c.inbox[0]
	switch {
	case !passed(first.arrives):
		if !c.readDeadline.IsZero() && c.readDeadline.Before(first.arrives) {
			return 0, c.readDeadline, nil
		}
		return 0, first.arrives, nil
	case first.data == nil:
		return 0, until, io.EOF
	}
	n = copy(b, first.data)
	first.data = first.data[n:]
	if len(first.data) == 0 {
		c.inbox = c.inbox[1:]
	}
	return n, until, nil
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func (c *conn) Write(b []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	switch {
	case c.closed:
		return 0, opError("write", c.remote, net.ErrClosed)
	case c.broken:
		return 0, opError("write", c.remote, syscall.EPIPE)
	case passed(c.writeDeadline):
		return 0, opError("write", c.remote, os.ErrDeadlineExceeded)
	case len(b) > 0:
		c.sendLocked(bytes.Clone(b))
	}
	return len(b), nil
}

func (c *conn) sendLocked(data []byte) {
	if c.peer.closed {
		return
	}
	n := c.network
	jitter := time.Duration(n.random.Int64N(int64(n.latency) + 1))
	delay := n.latency + jitter + time.Duration(len(data))*byteTime
	c.peer.inbox = append(c.peer.inbox, segment{data: data, arrives: time.Now().Add(delay)})
	c.peer.wake()
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if c.closed {
		return
	}
	c.closed = true
	c.inbox = nil
	delete(c.network.conns, c)
	c.sendLocked(nil)
	c.wake()
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.readDeadline = t
	c.wake()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.writeDeadline = t
	return nil
}
