package rpc

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/fair"
)

const (
	// handshakesDefault bounds the memory and descriptors that strangers can take. Past it nodes that return together have to try again.
	handshakesDefault = 512
	// nodeConnsDefault is enough for 32 mounts of one node at a server of 16 OSTs.
	nodeConnsDefault = 1024
	// nodeBytesDefault lets one node have 126 full reads or writes at a server at once.
	nodeBytesDefault = 1 << 30
	// serverBytesDefault is for a host whose memory is large or not known.
	serverBytesDefault = 16 << 30
	// connectBodyMax bounds the body of CONNECT, which comes before anybody is admitted.
	connectBodyMax = 16 << 10
)

// connsFor is the default bound of a server's connections: one for each MiB of memory, of which it takes a sixth, as long as a quarter of the
// descriptors is left for files; 4096 at least.
func connsFor(memoryBytes, descriptors uint64) int {
	return int(max(4096, min(memoryBytes>>20, descriptors/4*3, 1<<20)))
}

// hostConns is connsFor of this process. What the kernel does not tell counts as nothing.
func hostConns() int {
	var host unix.Sysinfo_t
	var files unix.Rlimit
	_, _ = unix.Sysinfo(&host), unix.Getrlimit(unix.RLIMIT_NOFILE, &files)
	return connsFor(uint64(host.Totalram)*uint64(host.Unit), files.Cur)
}

// bounds are what peers may take of a server, and how often they wanted more. docs/limits.md explains each.
type bounds struct {
	conns, handshakes, nodeConns, nodeBytes, inFlight atomic.Int64
	connectTimeout, frameTimeout                      atomic.Int64 // time.Duration
	memory                                            fair.Budget

	crowded, slow, protocol, bad, waits, serverWaits, versions, accepts *stats.Refusals
}

func (b *bounds) init(o *ServerOptions) {
	number := func(name, help string, v *atomic.Int64, first int64, in stats.Range) {
		v.Store(first)
		o.Stats.Number(o.StatsPath+"."+name, help, v, in)
	}
	count, seconds := stats.Range{Min: 4, Max: 1 << 20}, stats.Range{Min: 1, Max: 3600, Unit: int64(time.Second)}
	number("max_connections", "Connections of all nodes together, at most.", &b.conns, int64(o.MaxConns), count)
	number("max_handshakes", "Connections that have not said yet whose they are, at most.", &b.handshakes, handshakesDefault, count)
	number("max_node_connections", "Connections of one node, at most.", &b.nodeConns, nodeConnsDefault, count)
	number("max_node_memory_mb", "Memory in MiB for the requests of one node and their replies; further ones wait unread.",
		&b.nodeBytes, nodeBytesDefault, stats.Range{Min: 32, Max: 1 << 20, Unit: 1 << 20})
	number("max_memory_mb", "Memory in MiB for the reads and writes of all nodes; further ones wait unread.",
		&b.memory.Limit, serverBytesDefault, stats.Range{Min: 32, Max: 1 << 24, Unit: 1 << 20})
	// Above the 4 lock requests that a target holds for a client, so that these never take all places.
	number("max_rpcs_in_flight", "Requests at once that a new connection is allowed, where its target would allow more.",
		&b.inFlight, MaxInFlightLimit, stats.Range{Min: 6, Max: MaxInFlightLimit})
	number("connect_timeout", "Seconds that a connection has for its handshake and CONNECT.", &b.connectTimeout, int64(o.ConnectTimeout), seconds)
	number("frame_timeout", "Seconds that one frame may take to pass, in either direction.", &b.frameTimeout, int64(o.StuckTimeout), seconds)

	refusals := func(name, help string) *stats.Refusals {
		return stats.NewRefusals(o.Stats, o.Log, o.StatsPath+"."+name, help)
	}
	b.crowded = refusals("excess_connections", "Connections closed because there were too many.")
	b.slow = refusals("slow_peers", "Connections closed because a handshake or a frame took too long.")
	b.protocol = refusals("protocol_errors", "Peers cut off because they broke the protocol.")
	b.bad = refusals("bad_requests", "Requests refused because no client may send them: forged FIDs, names with a slash, old xids.")
	b.waits = refusals("memory_waits", "Requests that waited unread because their node had all the memory that it may have.")
	b.serverWaits = refusals("server_memory_waits", "Reads and writes that waited unread because the server had max_memory_mb in use.")
	b.versions = refusals("refused_versions", "Connections refused because of their protocol version.")
	b.accepts = refusals("accept_errors", "Times that no connection could be accepted, mostly for lack of descriptors.")
}

// errSlow is in the error of a link whose peer does not end a frame, or does not take one.
var errSlow = status.Errorf(status.Protocol, "rpc: the peer is too slow")

// noteEnd counts and logs why a connection has ended.
func (cn *Conn) noteEnd(err error) {
	b := &cn.s.bounds
	var op *net.OpError
	// So crypto/tls reports a record that was changed, or sent twice.
	tampered := cn.session != nil && errors.As(err, &op) && op.Op == "local error"
	switch {
	case errors.Is(err, errSlow), errors.Is(err, os.ErrDeadlineExceeded):
		b.slow.Note("slow peer cut off", "peer", cn.peer, "error", err)
	case tampered, status.Of(err) == status.Protocol:
		b.protocol.Note("peer cut off", "peer", cn.peer, "error", err)
	case err != io.EOF:
		cn.s.o.Log.Debug("connection ended", "peer", cn.peer, "error", err)
	}
}

// noteFailure counts and logs a request that has failed, if no client may send such a one.
func (cn *Conn) noteFailure(op wire.Op, err error) {
	if errors.Is(err, status.Protocol) || errors.Is(err, wire.ErrName) || errors.Is(err, wire.ErrFID) {
		cn.s.bounds.bad.Note("bad request refused", "peer", cn.peer, "target", cn.target, "operation", op.String(), "error", err)
	}
}
