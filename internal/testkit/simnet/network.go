package simnet

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

const (
	// connectTimeout is how long Linux tries to connect to a host that does not reply.
	connectTimeout = 127 * time.Second
	// connectRetry is the pause between two tries of that.
	connectRetry = time.Second
	// byteTime makes links carry 1 GB/s.
	byteTime = time.Nanosecond
	// backlog is how many connections a listener holds that it has not accepted.
	backlog = 128
)

// link is one direction between two hosts.
type link struct{ from, to netip.Addr }

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	latency time.Duration

	mu        sync.Mutex
	random    *rand.Rand                   // guarded by mu
	listeners map[netip.AddrPort]*listener // guarded by mu
	conns     map[*conn]bool               // those that are not closed; guarded by mu
	cuts      map[link]bool                // guarded by mu
	lastPort  uint16                       // guarded by mu
}

// New makes a network whose links delay each write by one to two times latency. The seed decides by how much.
func New(seed uint64, latency time.Duration) *Network {
	return &Network{
		latency:   latency,
		random:    rand.New(rand.NewPCG(seed, 0)),
		listeners: map[netip.AddrPort]*listener{},
		conns:     map[*conn]bool{},
		cuts:      map[link]bool{},
	}
}

// Cut holds back what one host sends to another. The opposite direction goes on.
func (n *Network) Cut(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[link{from, to}] = true
}

// Heal ends all cuts from and to a host.
func (n *Network) Heal(host netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for l := range n.cuts {
		if l.from == host || l.to == host {
			delete(n.cuts, l)
		}
	}
	for c := range n.conns {
		c.wake()
	}
}

// Reset breaks all connections of a host at both ends, whatever is cut. Their undelivered bytes are lost.
func (n *Network) Reset(host netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.local.Addr() == host || c.remote.Addr() == host {
			c.inbox = nil
			c.broken = true
			c.wake()
		}
	}
}

// Endpoint is a process's access to the network. It implements rpc.Transport.
type Endpoint struct {
	network *Network
	host    netip.Addr
	killed  bool // guarded by Network.mu
}

// Endpoint adds a process to a host.
func (n *Network) Endpoint(host netip.Addr) *Endpoint { return &Endpoint{network: n, host: host} }

// Kill closes the process's listeners and connections, and refuses it new ones. Its peers read what is under way, and then the end.
func (e *Endpoint) Kill() { e.kill(false) }

// CutPower is Kill, and the bytes that the process has sent and that have not been read are lost.
func (e *Endpoint) CutPower() { e.kill(true) }

func (e *Endpoint) kill(loseSent bool) {
	n := e.network
	n.mu.Lock()
	defer n.mu.Unlock()
	e.killed = true
	for _, l := range n.listeners {
		if l.owner == e {
			l.closeLocked()
		}
	}
	for c := range n.conns {
		if c.owner != e {
			continue
		}
		if loseSent {
			c.peer.inbox = nil
		}
		c.closeLocked()
	}
}

// Listen takes an address of the form IP:PORT.
func (e *Endpoint) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	n := e.network
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case e.killed || at.Addr() != e.host:
		return nil, opError("listen", at, syscall.EADDRNOTAVAIL)
	case n.listeners[at] != nil:
		return nil, opError("listen", at, syscall.EADDRINUSE)
	}
	l := &listener{owner: e, at: at, arrived: make(chan *conn, backlog), closed: make(chan struct{})}
	n.listeners[at] = l
	return l, nil
}

// Dial connects to an address of the form IP:PORT. It waits while either direction is cut.
func (e *Endpoint) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	giveUp := time.Now().Add(connectTimeout)
	for pause := 2 * e.network.latency; time.Now().Before(giveUp); pause = connectRetry {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, opError("dial", to, ctx.Err())
		}
		switch c, errno := e.connect(to); errno {
		case 0:
			return c, nil
		case syscall.ETIMEDOUT:
		default:
			return nil, opError("dial", to, errno)
		}
	}
	return nil, opError("dial", to, syscall.ETIMEDOUT)
}

// connect is one try of Dial.
func (e *Endpoint) connect(to netip.AddrPort) (*conn, syscall.Errno) {
	n := e.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	switch {
	case e.killed:
		return nil, syscall.ENETUNREACH
	case n.cuts[link{e.host, to.Addr()}], n.cuts[link{to.Addr(), e.host}]:
		return nil, syscall.ETIMEDOUT
	case l == nil:
		return nil, syscall.ECONNREFUSED
	case len(l.arrived) == backlog:
		return nil, syscall.ETIMEDOUT
	}
	const firstEphemeralPort = 1 << 15
	n.lastPort++
	from := netip.AddrPortFrom(e.host, n.lastPort|firstEphemeralPort)
	ours := n.newConnLocked(e, from, to)
	theirs := n.newConnLocked(l.owner, to, from)
	ours.peer = theirs
	theirs.peer = ours
	l.arrived <- theirs
	return ours, 0
}

func opError(op string, at netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
}

type listener struct {
	owner   *Endpoint
	at      netip.AddrPort
	arrived chan *conn
	closed  chan struct{}
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.arrived:
		return c, nil
	case <-l.closed:
		return nil, opError("accept", l.at, net.ErrClosed)
	}
}

func (l *listener) Close() error {
	l.owner.network.mu.Lock()
	defer l.owner.network.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	listeners := l.owner.network.listeners
	if listeners[l.at] != l {
		return
	}
	delete(listeners, l.at)
	close(l.closed)
	for {
		select {
		case c := <-l.arrived:
			c.closeLocked()
		default:
			return
		}
	}
}
