package rpc

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/status"
)

// This file spreads reads and writes over several bulk connections. The first one is made with the control connection. The others are opened
// under load, join the same export under the same generation, and are closed when idle.
//
// Invariant: a connection that ends with a request in flight ends all of its import. The request may still be running at the target, and only
// the next generation keeps it from taking effect after newer ones.

// MaxConnsPerPeer is the largest conns_per_peer.
const MaxConnsPerPeer = 8

const (
	// busyBytes is the bulk in flight from which a connection counts as busy. Smaller loads stay on the first one, where requests share system calls.
	busyBytes = 1 << 20
	// timedBytes is the least bulk whose time says something about its connection.
	timedBytes = 64 << 10
	// slowFactor is how many times slower than the fastest a connection must be for its speed to count. Connections that share a network
	// differ by less, with their neighbours' load.
	slowFactor = 4
	// bulkIdleTime is how long a further connection stays without a read or write.
	bulkIdleTime = 30 * time.Second
	// avoidTime is how long an address gets no further connection after one has failed there.
	avoidTime = time.Minute
)

// bulkConn is a bulk connection with its load. The fields below address are guarded by bulkConns.mu.
type bulkConn struct {
	l       *link
	address string
	bytes   int       // of the requests that have picked it and have no reply
	used    time.Time // when it was last picked
	// nsPerByte is how fast bulk has lately passed, 0 while that is unknown.
	nsPerByte float64
}

// observe takes a measurement. A wait for a lock or a disk makes a connection look slower than it is, so the estimate falls at once and
// rises slowly.
func (c *bulkConn) observe(nsPerByte float64) {
	if c.nsPerByte == 0 || nsPerByte < c.nsPerByte {
		c.nsPerByte = nsPerByte
		return
	}
	c.nsPerByte += (min(nsPerByte, 2*c.nsPerByte) - c.nsPerByte) / 8
}

// route is one request's use of a bulk connection. The zero value is none.
type route struct {
	conn  *bulkConn
	bytes int
	// queued is the connection's load with this request.
	queued int
}

// bulkConns are the bulk connections of one connect.
type bulkConns struct {
	i  *Import
	ls *links

	mu     sync.Mutex
	conns  []*bulkConn        // the first is links.bulk; guarded by mu
	cancel context.CancelFunc // of the connection that is being opened, if any; guarded by mu
	// notBefore is when to look again for an address, after all were avoided. guarded by mu
	notBefore time.Time
	closed    bool // guarded by mu
}

// newBulkConns returns nil within a process, where further connections would gain nothing.
func newBulkConns(i *Import, ls *links, address string) *bulkConns {
	if strings.HasPrefix(address, PipePrefix) {
		return nil
	}
	return &bulkConns{i: i, ls: ls, conns: []*bulkConn{{l: ls.bulk, address: address}}}
}

// ConnsPerPeer is the limit of SetConnsPerPeer.
func (i *Import) ConnsPerPeer() int { return int(i.connsPerPeer.Load()) }

// SetConnsPerPeer bounds the bulk connections, of which there is one at first. Those above the bound end when their requests have.
// Precondition: 1 <= n <= MaxConnsPerPeer.
func (i *Import) SetConnsPerPeer(n int) { i.connsPerPeer.Store(int32(n)) }

// pick chooses the connection for a request with so much bulk, and begins to open another if that one is busy. done must follow. It does not wait.
func (b *bulkConns) pick(bytes int, now time.Time) route {
	limit := b.i.ConnsPerPeer()
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.conns[0]
	if c.bytes >= busyBytes {
		c = soonest(b.conns[:min(len(b.conns), limit)], bytes)
	}
	if c.bytes >= busyBytes && len(b.conns) < limit {
		b.growLocked(now)
	}
	c.bytes += bytes
	c.used = now
	return route{conn: c, bytes: bytes, queued: c.bytes}
}

// soonest returns the connection that would be through first with so many more bytes. A slow network thus gets only its share. A connection
// that has not been measured counts as the fastest that has, but a further one gets no more once it is busy.
func soonest(conns []*bulkConn, bytes int) (best *bulkConn) {
	var fastest, least float64
	for _, c := range conns {
		if c.nsPerByte != 0 && (fastest == 0 || c.nsPerByte < fastest) {
			fastest = c.nsPerByte
		}
	}
	for k, c := range conns {
		if k > 0 && c.nsPerByte == 0 && c.bytes >= busyBytes {
			continue
		}
		cost := float64(c.bytes + bytes)
		if c.nsPerByte > slowFactor*fastest {
			cost *= c.nsPerByte / fastest
		}
		if best == nil || cost < least {
			best = c
			least = cost
		}
	}
	return best
}

// done ends a route. took is the time in which all its bulk has passed, 0 if it has not.
func (b *bulkConns) done(r route, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r.conn.bytes -= r.bytes
	if took > 0 {
		r.conn.observe(float64(took) / float64(r.queued))
	}
}

// growLocked begins to open a connection, unless one is being opened.
func (b *bulkConns) growLocked(now time.Time) {
	if b.closed || b.cancel != nil || now.Before(b.notBefore) {
		return
	}
	ctx, cancel := context.WithTimeout(b.i.life, connectTimeout)
	b.cancel = cancel
	b.ls.readers.Go(func() { b.run(ctx) })
}

// run opens a connection and is its reader.
func (b *bulkConns) run(ctx context.Context) {
	c := b.open(ctx)
	if !b.add(c) {
		return
	}
	b.i.readFrames(c.l)
	if b.retire(c) {
		c.l.role.end()
		return
	}
	if !b.ls.lost() {
		b.i.avoided.add(c.address, b.ls.instance)
	}
	b.ls.close(c.l.err(nil))
	b.i.endReading(b.ls, c.l)
}

// open returns nil if it has made no connection.
func (b *bulkConns) open(ctx context.Context) *bulkConn {
	address := b.nextAddress()
	if address == "" {
		return nil
	}
	l, err := b.join(ctx, address)
	if err == nil {
		return &bulkConn{l: l, address: address, used: time.Now()}
	}
	if !b.ls.lost() {
		b.i.avoided.add(address, b.ls.instance)
		b.i.log.Debug("no further bulk connection", "address", address, "error", err)
	}
	return nil
}

// nextAddress returns the server's address with the fewest connections, or nothing if all are avoided.
func (b *bulkConns) nextAddress() (best string) {
	b.i.mu.Lock()
	addresses := slices.Clone(b.i.addresses)
	b.i.mu.Unlock()
	addresses = slices.DeleteFunc(addresses, func(a string) bool {
		return strings.HasPrefix(a, PipePrefix) || b.i.avoided.has(a, b.ls.instance)
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	counts := map[string]int{}
	for _, c := range b.conns {
		counts[c.address]++
	}
	for _, a := range addresses {
		if best == "" || counts[a] < counts[best] {
			best = a
		}
	}
	if best == "" {
		b.notBefore = time.Now().Add(pingInterval)
	}
	return best
}

// join makes a bulk connection to the export of the control connection.
func (b *bulkConns) join(ctx context.Context, address string) (*link, error) {
	l, err := b.i.dial(ctx, address, patienceMin)
	if err != nil {
		return nil, err
	}
	r := b.i.connectRequest(b.ls.generation, b.ls.instance)
	r.Bulk = true
	reply, err := b.i.greet(ctx, l, r)
	if err != nil {
		return nil, err
	}
	// The server's limit may have been lowered since the first connections were made.
	if reply.Generation != b.ls.generation || reply.Instance != b.ls.instance || b.i.allowedBy(reply) < b.ls.inFlight {
		l.close(errClosed)
		return nil, status.Errorf(status.NotConnected, "rpc: the connection has other terms than the control connection")
	}
	return l, nil
}

// add ends an opening, and reports whether c, which may be nil, is in use from now on.
func (b *bulkConns) add(c *bulkConn) bool {
	b.mu.Lock()
	b.cancel()
	b.cancel = nil
	added := c != nil && !b.closed
	if added {
		b.conns = append(b.conns, c)
	}
	b.mu.Unlock()
	if c != nil && !added {
		c.l.close(errClosed)
	}
	return added
}

// retire takes a further connection out of use, unless a request is in flight there.
func (b *bulkConns) retire(c *bulkConn) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.i.table.retire(c.l) {
		return false
	}
	b.conns = slices.DeleteFunc(b.conns, func(other *bulkConn) bool { return other == c })
	return true
}

// closeIdle closes the further connections that are not needed any more.
func (b *bulkConns) closeIdle(now time.Time) {
	var idle []*bulkConn
	b.mu.Lock()
	for k, c := range b.conns {
		if k > 0 && (k >= b.i.ConnsPerPeer() || now.Sub(c.used) >= bulkIdleTime) {
			idle = append(idle, c)
		}
	}
	b.mu.Unlock()
	for _, c := range idle {
		if b.retire(c) {
			c.l.close(net.ErrClosed)
		}
	}
}

// close ends all connections, and the opening of another.
func (b *bulkConns) close(cause error) {
	b.mu.Lock()
	b.closed = true
	if b.cancel != nil {
		b.cancel()
	}
	b.mu.Unlock()
	for _, c := range b.list() {
		c.l.close(cause)
	}
}

func (b *bulkConns) list() []*bulkConn {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.conns)
}

// avoidedAddresses are those where a further connection has failed lately. A new instance of the target is tried at all of them again.
type avoidedAddresses struct {
	mu       sync.Mutex
	instance uint64               // guarded by mu
	until    map[string]time.Time // guarded by mu
}

func (v *avoidedAddresses) add(address string, instance uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.until == nil || v.instance != instance {
		v.instance = instance
		v.until = map[string]time.Time{}
	}
	v.until[address] = time.Now().Add(avoidTime)
}

func (v *avoidedAddresses) has(address string, instance uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.instance == instance && time.Now().Before(v.until[address])
}
