package rpc

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/handover"
)

// Conn is the server's end of one connection.
//
// Its workers share one reading role. Who has it reads a request and serves it, so that no queue lies between the socket and
// the handler. It hands the role on first where the next request is there already; waking a thread for that costs more than a
// small request.
type Conn struct {
	s       *Server
	l       *link
	ctx     context.Context // the life of the connection, for Call.Context
	cancel  context.CancelFunc
	calls   *table // callbacks to the client
	callIDs *slots
	host    string // of the peer; empty within the process

	// greeted is closed when the answer to CONNECT has left: until then the client does not know this connection.
	greeted chan struct{}

	// Set by CONNECT, before the role is handed on for the first time.
	session Session
	stream  *Stream // in the place of a session
	gate    atomic.Pointer[Gated]
	bulk    bool
	target  string
	peer    string
	limit   int    // max_rpcs_in_flight
	brwSize uint32 // largest bulk
	replays bool   // it was made in a recovery window
	version uint32
	account *account // nil in the lobby and within the process; set under Server.mu
	// share is its target's memory. It is nil for a control connection, and for a client that takes no queue notices.
	share *memoryShare
	waits connWaits
	// knowsLimits says that the client has wire.FeatureLimits.
	knowsLimits bool
	// bulkOf names the export of a bulk connection. guarded by Server.mu
	bulkOf exportKey

	// Of the worker with the reading role:
	header   wire.Header
	previous idleCheck // of the worker with the reading role
	row      row
	aloneRun int // requests in a row that said that they were alone

	mu      sync.Mutex
	idle    []*worker      // last one in, first one out; guarded by mu
	minIdle int            // fewest idle since the last sweep; guarded by mu
	lazy    *worker        // serves while it keeps the reading role; guarded by mu
	timer   handover.Timer // takes the role from lazy; its pace grows only while requests come alone; guarded by mu
	normal  int            // requests taken and not answered, of those that count in flight; guarded by mu
	prior   int            // as above, of the reserve; guarded by mu
	writing int            // replies being written; guarded by mu
	excess  int            // by how much the slot of a resent request has been above the limit, at most; guarded by mu
	free    []*Call        // guarded by mu
	charged int64          // to the account; guarded by mu
	over    int64          // of that, beyond its limit; guarded by mu
	dead    bool           // guarded by mu
}

// worker is one goroutine of a connection.
type worker struct {
	// role gets true with the reading role, false to end.
	role chan bool
	e    *env.Env
	// gathers says that the reply to its request may leave with the next one.
	gathers bool
	// call is what it serves; aside is what setAside has taken off its cost.
	call  *Call
	aside int64
}

const (
	// aloneAfter is how many requests in a row must have been alone until a worker waits for the next one with its thread.
	aloneAfter = 4
	// aloneMost bounds that count. A request that is not alone takes aloneAfter off: the gathered closes of a task do not end its run.
	aloneMost = 8 * aloneAfter
	// lazyBulkMax is the largest bulk of a request that is served before the next one is read.
	lazyBulkMax = 128 << 10
	// lazyBodyMax is the same of its body: a larger one is about many files.
	lazyBodyMax = 16 << 10
	// aloneLimit is how long a worker with the role may take, and twice that at most, before it is taken from it.
	aloneLimit = 500 * time.Microsecond
)

func newConn(s *Server, nc net.Conn) *Conn {
	cn := &Conn{s: s, l: newLink(nc, s.o.Spinners), calls: newTable(CallbacksMax), callIDs: newSlots(0, CallbacksMax), peer: nc.RemoteAddr().String(),
		greeted: make(chan struct{}), host: remoteHost(nc)}
	cn.ctx, cn.cancel = context.WithCancel(context.Background())
	cn.timer.Init(&cn.mu, aloneLimit, cn.checkRoleLocked)
	return cn
}

// startWorker starts a worker that has the reading role.
func (cn *Conn) startWorker() {
	cn.s.stats.workers.Add(1)
	cn.s.workers.Go(func() {
		defer cn.s.stats.workers.Add(-1)
		w := &worker{role: make(chan bool, 1), e: env.New()}
		w.e.OnWait(func() {
			cn.letGo(w)
			cn.setAside(w)
			w.call.memory.setPaused(true)
		})
		cn.work(w)
	})
}

func (cn *Conn) work(w *worker) {
	for {
		c, err := cn.next()
		if err != nil {
			cn.end(err)
			return
		}
		if c.Header.Op == wire.OpReplay { // A session takes replays in the order they come, and holds them.
			cn.serve(w, c)
			continue
		}
		cn.handOn(w, &c.Header)
		cn.serve(w, c)
		if !w.gathers {
			cn.l.flush() // The request may have been held.
		}
		if w.gathers = false; !cn.again(w) {
			return
		}
	}
}

// next reads up to the next request. Only the worker with the reading role calls it.
func (cn *Conn) next() (*Call, error) {
	if cn.session == nil {
		if err := cn.connect(); err != nil {
			return nil, err
		}
	}
	h := &cn.header
	for {
		if err := cn.l.header(h); err != nil {
			return nil, err
		}
		switch {
		case h.Flags&(wire.FlagReply|wire.FlagCallback) == wire.FlagReply|wire.FlagCallback:
			if _, err := cn.calls.receive(cn.l, h); err != nil {
				return nil, err
			}
			continue
		case h.Flags&(wire.FlagReply|wire.FlagCallback) != 0:
			return nil, errUnasked(h)
		}
		if err := cn.previous.step(cn.l.heard, h.LastCommitted); err != nil {
			cn.s.o.Log.Warn("closing a connection", "target", cn.target, "err", err)
			return nil, err
		}
		return cn.take(h)
	}
}

// take admits a request, if the peer may send it, and reads it.
func (cn *Conn) take(h *wire.Header) (*Call, error) {
	// The slots of requests that were lost may be above what this instance allows.
	again := h.Flags&wire.FlagResent != 0
	switch {
	case h.Op == wire.OpConnect:
		return nil, status.Errorf(status.Protocol, "rpc: a second CONNECT on one connection")
	case h.BulkLen > cn.brwSize:
		return nil, status.Errorf(status.Protocol, "rpc: %v with bulk of %d bytes, %d were agreed", h.Op, h.BulkLen, cn.brwSize)
	case h.Slot > uint32(PriorSlots+cn.limit) && !again || h.Slot > PriorSlots+MaxInFlightLimit:
		return nil, status.Errorf(status.Protocol, "rpc: %v in slot %d, %d were agreed", h.Op, h.Slot, PriorSlots+cn.limit)
	case h.Op.Modifies() == (h.Slot == 0):
		return nil, status.Errorf(status.Protocol, "rpc: %v in slot %d", h.Op, h.Slot)
	}
	c, err := cn.admit(h)
	if err != nil {
		return nil, err
	}
	if err := cn.chargeServer(c); err != nil {
		return nil, err
	}
	if err := cn.readRequest(c); err != nil {
		c.memory.release()
		return nil, err
	}
	return c, nil
}

// readRequest reads the body and the bulk of c.
func (cn *Conn) readRequest(c *Call) error {
	h, buf := &c.Header, &c.buf
	if h.BodyLen > keepBodySize {
		c.bodyBuf, buf = cn.s.pool.get(int(h.BodyLen)), &c.bodyBuf
	}
	body, err := cn.l.body(buf, h)
	if err != nil {
		return err
	}
	c.Body = body
	if h.BulkLen > 0 {
		c.bulkBuf = cn.s.pool.get(int(h.BulkLen))
		c.Bulk = c.bulkBuf
		if err := c.readBulk(cn.l); err != nil {
			return err
		}
	}
	cn.l.frameDone()
	return nil
}

// admit counts a request and gives it a Call. More than was agreed is an error of kind Protocol.
func (cn *Conn) admit(h *wire.Header) (*Call, error) {
	cost, err := cn.reserve(h)
	if err != nil {
		return nil, err
	}
	prior := usesReserve(h)
	cn.mu.Lock()
	defer cn.mu.Unlock()
	cn.charged += cost
	cn.excess = max(cn.excess, int(h.Slot)-PriorSlots-cn.limit) // Requests that are resent in slots above the limit count apart from new ones.
	ordinary := 2*cn.limit + cn.excess
	count, limit := &cn.normal, ordinary
	if prior {
		count, limit = &cn.prior, 2*PriorSlots+2
	}
	if *count >= limit || cn.writing > 2*(ordinary+2*PriorSlots) {
		return nil, status.Errorf(status.Protocol, "rpc: more than %d requests in flight, or replies not taken", limit)
	}
	*count++
	var c *Call
	if n := len(cn.free); n > 0 {
		c, cn.free = cn.free[n-1], cn.free[:n-1]
	} else {
		c = &Call{Conn: cn, owner: cn, pool: cn.s.pool}
	}
	c.Header, c.Session, c.prior, c.start, c.cost = *h, cn.session, prior, cn.l.heard, cost
	return c, nil
}

// serve runs one request.
func (cn *Conn) serve(w *worker, c *Call) {
	s := cn.s
	w.call, c.worker = c, w
	defer cn.served(w)
	s.stats.received.Add(int64(len(c.Body) + len(c.Bulk)))
	if c.Header.Flags&wire.FlagResent != 0 {
		s.stats.resent.Inc()
	}
	if s.o.FailPoints.Armed() && cn.failRequest(w, c) {
		return
	}
	err := cn.check(c)
	if err == nil && c.Header.Op != wire.OpPing {
		s.stats.active.Add(1)
		s.running.Add(1)
		if s.draining.Load() {
			err = status.Stopping
		} else {
			err = c.Session.Serve(cn.envFor(w), c)
		}
		s.stats.active.Add(-1)
		if s.running.Add(-1); s.draining.Load() {
			defer handover.Wake(s.drained)
		}
	}
	if err == ErrHeld {
		s.stats.held.Add(1)
		c.memory.setPaused(true)
		if c.held.Add(1) == 2 {
			cn.recycle(c)
		}
	} else {
		cn.reply(c, err, w.gathers && !s.draining.Load())
		cn.recycle(c)
	}
	w.e.Reset()
}

// check answers what no session needs to see.
func (cn *Conn) check(c *Call) error {
	h := &c.Header
	switch {
	case !h.Op.Known():
		return status.Errorf(status.NotSystem, "rpc: this version does not know %v", h.Op)
	case cn.s.draining.Load():
		return status.Stopping
	case h.Generation != c.Session.Generation():
		return status.NotConnected
	case h.BulkLen > 0 && h.Flags&wire.FlagBulkSum != 0 && c.bulkSum != h.BulkSum:
		cn.s.stats.checksums.Inc()
		return status.Checksum
	}
	return nil
}

// answer implements callOwner.
func (cn *Conn) answer(c *Call, err error) { cn.reply(c, err, false) }

// reply sends or gathers a reply. The request stops to count in flight before its reply leaves, because with the reply the
// client may send the next one.
func (cn *Conn) reply(c *Call, err error, gather bool) {
	s := cn.s
	if err != nil {
		cn.noteFailure(c.Header.Op, err)
	}
	bulk, n := c.encode(err, c.Session.LastCommitted(), c.Session.Generation())
	s.stats.times.observe(c.Header.Op, time.Since(c.start))
	s.stats.sent.Add(int64(len(c.out) - wire.HeaderSize + n))
	if s.o.FailPoints.Armed() {
		cn.failReply(c)
	}
	cn.pass()
	cn.mu.Lock()
	cn.answeredLocked(c)
	cn.writing++
	cn.mu.Unlock()
	// An error ends the link, which the reading role notices.
	switch {
	case n == 0 && gather:
		cn.l.gather(c.out)
	case n > 0 && bulk == nil:
		cn.l.send(nil, nil, 0) // what is gathered
		cn.l.sendFile(c.out, &c.file)
	default:
		cn.l.send(c.out, bulk, n)
	}
	cn.mu.Lock()
	cn.writing--
	cn.mu.Unlock()
}

// answeredLocked lets a request count in flight no more.
func (cn *Conn) answeredLocked(c *Call) {
	if c.prior {
		cn.prior--
	} else {
		cn.normal--
	}
}

// recycle implements callOwner.
func (cn *Conn) recycle(c *Call) {
	c.reset()
	c.memory.release()
	cn.mu.Lock()
	cn.releaseLocked(c.cost)
	if len(cn.free) < 2*cn.limit+2*PriorSlots {
		cn.free = append(cn.free, c)
	}
	cn.mu.Unlock()
}

func (cn *Conn) context() context.Context { return cn.ctx }

// end closes the connection after its last read. Only the worker with the reading role calls it, once.
func (cn *Conn) end(err error) {
	err = cn.l.err(err)
	cn.l.close(err)
	cn.cancel()
	cn.mu.Lock()
	cn.releaseLocked(cn.charged)
	cn.dead = true
	for _, w := range cn.idle {
		w.role <- false
	}
	cn.idle = nil
	cn.timer.Stop()
	cn.mu.Unlock()
	cn.calls.drop(cn.l)
	cn.noteEnd(err)
	cn.s.forget(cn)
	if cn.session != nil {
		cn.session.Disconnected(cn)
	}
}

// sweep cuts the connection if it is stuck or silent, and ends workers that the time since the last sweep did not need.
func (cn *Conn) sweep(now time.Time) {
	unread := time.Unix(0, cn.waits.unreadAt.Load())
	err := cn.l.stuck(now, unread, time.Duration(cn.s.bounds.frameTimeout.Load()))
	if silent := min(now.Sub(cn.LastHeard()), now.Sub(unread)); err == nil && silent > cn.s.o.SilentTimeout {
		err = status.Errorf(status.TimedOut, "rpc: no sign of life for %v", silent.Round(time.Second))
	}
	if err != nil {
		cn.l.close(err)
		return
	}
	cn.mu.Lock()
	defer cn.mu.Unlock()
	n := min(cn.minIdle, len(cn.idle)) - 1 // one stays, for the next hand-over
	for range max(n, 0) {
		cn.idle[0].role <- false
		cn.idle = cn.idle[1:]
	}
	cn.minIdle = len(cn.idle)
}

// Peer says who is at the other end, for people: the peer's own words and its address.
func (cn *Conn) Peer() string { return cn.peer }

// Address is where the other end of the connection is, in the words of its network: host:port over TCP.
func (cn *Conn) Address() string { return cn.l.nc.RemoteAddr().String() }

// Bulk reports whether this is a bulk connection of its import.
func (cn *Conn) Bulk() bool { return cn.bulk }

// LastHeard is when the last frame of the peer began to arrive, pings included.
func (cn *Conn) LastHeard() time.Time { return time.Unix(0, cn.l.lastHeard.Load()) }

// Close cuts the connection. It does not wait; Session.Disconnected follows.
func (cn *Conn) Close() { cn.l.close(net.ErrClosed) }
