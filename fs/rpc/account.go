package rpc

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// account is what one node has of a server. It lives as long as the node has a connection.
type account struct {
	name  string
	conns int // guarded by Server.mu
	bytes atomic.Int64
	// aside is the memory of requests that wait for others; bytes does not have it.
	aside atomic.Int64
	// over is what replays have of bytes beyond the limit: see overdraw.
	over atomic.Int64
	// freed is closed when bytes go down; nil while nobody waits.
	freed atomic.Pointer[chan struct{}]
}

// lobby is the connections that are no node's yet, by host, oldest first.
type lobby struct {
	hosts map[string][]*Conn
	count int
}

// enter adds cn and returns who has to go for it: nobody while there is room; else the oldest of the host that has the most, or cn
// itself if no host has clearly more than its own. So a flood displaces nobody else, and a crowd does not undo its own handshakes.
func (l *lobby) enter(cn *Conn, most int) (out *Conn) {
	if l.count >= most {
		var longest []*Conn
		for _, list := range l.hosts {
			if len(list) > len(longest) {
				longest = list
			}
		}
		if len(longest) <= len(l.hosts[cn.host])+1 {
			return cn
		}
		out = longest[0]
		l.leave(out)
	}
	l.hosts[cn.host] = append(l.hosts[cn.host], cn)
	l.count++
	return out
}

// leave takes cn out, if it is there.
func (l *lobby) leave(cn *Conn) {
	list := l.hosts[cn.host]
	i := slices.Index(list, cn)
	if i < 0 {
		return
	}
	l.count--
	if l.hosts[cn.host] = slices.Delete(list, i, i+1); len(list) == 1 {
		delete(l.hosts, cn.host)
	}
}

// remoteHost is the address of a connection's peer without the port; empty within the process.
func remoteHost(nc net.Conn) string {
	if a, ok := nc.RemoteAddr().(*net.TCPAddr); ok {
		return a.IP.String()
	}
	return ""
}

// Account names whose limits the connection counts against: the node of its certificate, else "@" and its host. It is empty within
// the process, where no limit holds, and for a nil Conn.
func (cn *Conn) Account() string {
	if cn == nil || cn.account == nil {
		return ""
	}
	return cn.account.name
}

// Version is the protocol version that was agreed. It is fixed before Target.Connect is called.
func (cn *Conn) Version() uint32 { return cn.version }

// agree settles the connection's version and gives it to its node's account. With too many connections the error is of kind Busy
// and not Refused, so that an import tries again and its applications see no error.
func (cn *Conn) agree(stated uint32) (err error) {
	b := &cn.s.bounds
	if cn.version, err = wire.Agree(wire.Stated(), stated); err != nil {
		b.versions.Note("peer of another protocol version refused", "peer", cn.peer, "error", err)
		return err
	}
	if cn.host == "" {
		return nil
	}
	if err = cn.s.openAccount(cn, cn.Identity()); err != nil {
		b.crowded.Note("connection closed: too many", "peer", cn.peer, "error", err)
	}
	return err
}

func (s *Server) openAccount(cn *Conn, id Identity) error {
	name := id.Node
	if name == "" {
		name = "@" + cn.host
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.accounts[name]
	if a == nil {
		a = &account{name: name}
	}
	switch {
	case int64(a.conns) >= s.bounds.nodeConns.Load():
		return status.Errorf(status.Busy, "rpc: node %s has %d connections to this server: raise rpc.server.max_node_connections there", name, a.conns)
	case int64(s.admitted) >= s.bounds.conns.Load():
		return status.Errorf(status.Busy, "rpc: this server has %d connections: raise rpc.server.max_connections there", s.admitted)
	}
	s.lobby.leave(cn)
	s.admitted++
	a.conns++
	s.accounts[name], cn.account = a, a
	return nil
}

// exportKey names one generation of a client's connections to a target.
type exportKey struct {
	uuid       [16]byte
	target     string
	generation uint64
}

// admitBulk refuses the second and later bulk connections of an export above three quarters of either limit on connections. Those only add speed,
// and must leave room for the clients that connect or reconnect.
func (s *Server) admitBulk(cn *Conn, export exportKey) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	nodeCrowded := cn.account != nil && int64(cn.account.conns)*4 > s.bounds.nodeConns.Load()*3
	if nodeCrowded || int64(s.admitted)*4 > s.bounds.conns.Load()*3 {
		for other := range s.conns {
			if other.bulkOf == export {
				return status.Errorf(status.Busy, "rpc: this server is near its limit of connections, and takes no further one for bulk")
			}
		}
	}
	cn.bulkOf = export
	return nil
}

// closeAccountLocked takes a connection that has ended out of the lobby and its account.
func (s *Server) closeAccountLocked(cn *Conn) {
	s.lobby.leave(cn)
	if a := cn.account; a != nil {
		s.admitted--
		if a.conns--; a.conns == 0 {
			delete(s.accounts, a.name)
		}
	}
}

// nodesText has a line for each node that is connected.
func (s *Server) nodesText() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest := map[*account]uint32{}
	for cn := range s.conns {
		if a := cn.account; a != nil && (oldest[a] == 0 || cn.version < oldest[a]) {
			oldest[a] = cn.version
		}
	}
	var lines []string
	for a, version := range oldest {
		lines = append(lines, fmt.Sprintf("%s protocol=%d connections=%d memory_bytes=%d", a.name, version, a.conns, a.bytes.Load()+a.aside.Load()))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

const (
	// requestBytes is what any request is taken to cost: a worker with its stack and env, a small body and its reply.
	requestBytes = 64 << 10
	// pageBytes is the largest bulk with which an MDT answers.
	pageBytes = 1 << 20
)

// costOf is the memory that a request may come to hold. The reply's is set aside before it is known, because a handler has locks
// when it takes its buffer, and must not wait then.
func (cn *Conn) costOf(h *wire.Header) (int64, error) {
	n := requestBytes
	if h.BodyLen > keepBodySize {
		n += bufferClasses[classOf(int(h.BodyLen))]
	}
	if h.BulkLen > 0 {
		n += heapBytes(int(h.BulkLen))
	}
	switch h.Op {
	case wire.OpRead:
		size, err := cn.readBufferSize(h)
		if err != nil {
			return 0, err
		}
		n += heapBytes(size)
	case wire.OpReaddir, wire.OpReadData, wire.OpOpenAhead:
		n += pageBytes
	}
	return int64(n), nil
}

// readBufferSize looks ahead at the body of a READ, in the connection's buffer, for the memory that its reply needs.
func (cn *Conn) readBufferSize(h *wire.Header) (int, error) {
	if h.BodyLen > keepBodySize {
		return wire.BulkMax, nil
	}
	body, err := cn.l.peek(int(h.BodyLen))
	return wire.ReadBufferSize(body), err
}

// reserve waits until the node has room for a request, or the link is closed, and returns what it has charged.
func (cn *Conn) reserve(h *wire.Header) (int64, error) {
	a, b := cn.account, &cn.s.bounds
	if a == nil {
		return 0, nil
	}
	cost, err := cn.costOf(h)
	if err != nil {
		return 0, err
	}
	if a.take(cost, cn.limitFor(h)) || cn.overdraw(h.Op, cost) {
		return cost, nil
	}
	cn.flushAside()
	b.waits.Note("requests wait: their node has rpc.server.max_node_memory_mb in use", "peer", cn.peer, "node", a.name)
	if cn.share != nil {
		cn.beginWait(waitUnread)
		defer cn.endWait(waitUnread)
	}
	for {
		freed := a.watch()
		if a.take(cost, cn.limitFor(h)) || cn.overdraw(h.Op, cost) {
			return cost, nil
		}
		select {
		case <-freed:
		case <-cn.l.closed:
			return 0, net.ErrClosed
		}
	}
}

// limitFor is how much the node may have in use with a request. Reads and writes leave a quarter to the others, and these an eighth to what gives
// locks back. Replays, which are held, leave a little to that too.
func (cn *Conn) limitFor(h *wire.Header) int64 {
	all, over := cn.s.bounds.nodeBytes.Load(), cn.account.over.Load()
	switch op := h.Op; {
	case op.Bulk() && cn.holdsNothing(): // Requests that wait for another target's disk must not stop this one.
		return all / 16 * 13
	case op.Bulk():
		return all / 8 * 6
	case !usesReserve(h):
		return all / 8 * 7
	case op == wire.OpReplay:
		return all / 32 * 31
	}
	return all + over
}

func (cn *Conn) holdsNothing() bool {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.charged == 0
}

// overdraw charges a connection's only replay beyond the limit, and reports whether op is one: those of the node's other mounts may be held until it
// has come. It takes no room from their pings and cancels.
func (cn *Conn) overdraw(op wire.Op, cost int64) bool {
	if !cn.replays || op != wire.OpReplay && op != wire.OpReplayDone {
		return false
	}
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.charged != 0 || cn.dead {
		return false
	}
	cn.over = cost
	cn.account.over.Add(cost)
	cn.account.bytes.Add(cost)
	return true
}

func (a *account) take(n, most int64) bool {
	for {
		has := a.bytes.Load()
		if has+n > most {
			return false
		}
		if a.bytes.CompareAndSwap(has, has+n) {
			return true
		}
	}
}

// watch returns a channel that the next release closes.
func (a *account) watch() <-chan struct{} {
	for {
		if p := a.freed.Load(); p != nil {
			return *p
		}
		ch := make(chan struct{})
		a.freed.CompareAndSwap(nil, &ch)
	}
}

// releaseLocked gives n bytes back to the node. A connection that has ended has given back all, for held calls too.
func (cn *Conn) releaseLocked(n int64) {
	if n == 0 || cn.dead {
		return
	}
	a := cn.account
	cn.charged -= n
	if a.bytes.Add(-n); cn.charged == 0 && cn.over != 0 {
		a.over.Add(-cn.over)
		cn.over = 0
	}
	if p := a.freed.Load(); p != nil && a.freed.CompareAndSwap(p, nil) {
		close(*p)
	}
}

// setAside stops charging the node for the request that w serves, which is about to wait for others: what ends the wait may be a
// request of the same node. That holds up to the default of the limit, so a lower one stalls nobody whom the default would not.
func (cn *Conn) setAside(w *worker) {
	a, c := cn.account, w.call
	room := nodeBytesDefault - cn.s.bounds.nodeBytes.Load()
	if a == nil || room <= 0 {
		return
	}
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if a.aside.Add(c.cost) > room {
		a.aside.Add(-c.cost)
		return
	}
	cn.releaseLocked(c.cost)
	w.aside, c.cost = w.aside+c.cost, 0
}

// served ends what setAside began.
func (cn *Conn) served(w *worker) {
	if w.aside != 0 {
		cn.account.aside.Add(-w.aside)
		w.aside = 0
	}
}
