package lockd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/longlock"
)

// Peer is a client's control connection; *rpc.Conn is one.
type Peer interface {
	// Callback calls the client and waits for its answer; status.NotConnected when the connection is gone.
	Callback(ctx context.Context, r *rpc.Request) error
	// LastHeard is when the last frame of the client came.
	LastHeard() time.Time
	// Close cuts the connection; the client connects anew. It does not wait.
	Close()
}

// Client is an export as the namespace knows it. Its zero value is not usable: Join makes one.
type Client struct {
	// MapUser, if not nil, turns a uid of the client into the file system's. Set it before the client's first request.
	MapUser func(uid uint32) uint32

	s    *Server
	id   ldlm.ClientID
	name string

	// gate is held shared by an enqueue that runs outside of Serve, and whole by Connected and Gone.
	gate     longlock.RWMutex
	gone     atomic.Bool // set with gate held whole
	recalled atomic.Bool // a lock of it was called back since this was last looked at
	evicting atomic.Bool
	batches  atomic.Bool // it takes blocking ASTs in batches

	// convertMu is held across CONVERT, so that a lock does not change under it.
	convertMu longlock.Mutex
	// placeMu is held across placeWaits, so that the last call has the last word.
	placeMu sync.Mutex

	mu      sync.Mutex
	peer    Peer                          // nil without a connection; guarded by mu
	alone   time.Time                     // since when peer is nil; guarded by mu
	told    time.Duration                 // the lock timeout that the client knows of; guarded by mu
	waits   map[ldlm.Handle]*waiter       // by the client's handle; guarded by mu
	held    int                           // of waits; guarded by mu
	prolong map[ldlm.Handle]time.Duration // until when at most, of locks that were prolonged; guarded by mu

	queue queue // of the sender
	share share
}

// Join makes a client, with a number that was never used before. name says who it is, for people. It has no connection
// yet.
func (s *Server) Join(name string) *Client {
	cl := &Client{s: s, id: ldlm.ClientID(s.nextID.Add(1)), name: name, alone: time.Now(),
		waits: map[ldlm.Handle]*waiter{}, prolong: map[ldlm.Handle]time.Duration{}}
	s.mu.Lock()
	s.clients[cl.id] = cl
	s.mu.Unlock()
	return cl
}

// ID is the client's number in the engine.
func (cl *Client) ID() ldlm.ClientID { return cl.id }

// Name says who the client is.
func (cl *Client) Name() string { return cl.name }

// Asker is whom a request of the client names, with the file system's uid. user is as in ldlm.Asker.
func (cl *Client) Asker(user uint32, job []byte) ldlm.Asker {
	if user != 0 && cl.MapUser != nil {
		user = cl.MapUser(user-1) + 1
	}
	return ldlm.NewAsker(user, job)
}

// Connected gives the client a control connection, its first or another one. What is to be sent to it goes there from now
// on. Calls held on an earlier connection are dropped: the client asks again. Call it before requests of the new one are
// served, and when Serve runs no request of an earlier one: a resent request could be granted twice.
func (cl *Client) Connected(p Peer) {
	cl.gate.Lock() // A request that was parked ends before the client can resend it.
	cl.mu.Lock()
	cl.peer, cl.alone, cl.told = p, time.Time{}, cl.s.ns.Limits().LockTimeout
	cl.mu.Unlock()
	cl.gate.Unlock()
	cl.dropHeld(func(c *rpc.Call) bool { return !sameConn(c, p) })
	cl.placeWaits()
	cl.s.send.wake(cl)
}

// sameConn reports whether the call came on the connection p.
func sameConn(c *rpc.Call, p Peer) bool {
	conn, ok := p.(*rpc.Conn)
	return ok && c.Conn == conn
}

// Disconnected tells that a connection has ended, the control connection or another one. Calls held on it are dropped,
// their waits end; what the client was told to wait for is suspended, and its granted locks stay, until it comes back or is gone.
func (cl *Client) Disconnected(p Peer) {
	cl.lost(p)
	cl.dropHeld(func(c *rpc.Call) bool { return sameConn(c, p) })
	cl.placeWaits()
}

// placeWaits suspends the client's waits if it has no connection, and resumes them if it has one. A lock granted to a dead client would
// keep everybody else waiting until its eviction.
func (cl *Client) placeWaits() {
	s := cl.s
	k := s.takeWork()
	defer s.giveWork(k)
	cl.placeMu.Lock()
	cl.mu.Lock()
	away, waits := cl.peer == nil, slices.Collect(maps.Values(cl.waits))
	cl.mu.Unlock()
	slices.SortFunc(waits, func(a, b *waiter) int { return cmp.Compare(a.begin, b.begin) })
	place := s.ns.Resume
	if away {
		place = s.ns.Suspend
		slices.Reverse(waits) // or a later one is granted because an earlier one has left the queue
	}
	for _, w := range waits {
		w.mu.Lock()
		h := w.handle
		w.mu.Unlock()
		place(s.now(), cl.id, h, &k.fx)
	}
	cl.placeMu.Unlock()
	s.run(k)
}

// dropHeld ends the held calls that which picks.
func (cl *Client) dropHeld(which func(*rpc.Call) bool) {
	var drop []*waiter
	cl.mu.Lock()
	for _, w := range cl.waits {
		if w.heldOn(which) {
			drop = append(drop, w)
		}
	}
	cl.mu.Unlock()
	if len(drop) > 0 {
		k := cl.s.takeWork()
		for _, w := range drop {
			cl.s.withdraw(k, w, status.NotConnected)
		}
		cl.s.giveWork(k)
	}
	for _, c := range cl.s.send.takeFinishes(cl, which) {
		c.Finish(status.NotConnected) // granted or answered: the client asks again and is told
	}
}

// Gone takes the client out of the namespace: its locks, waits and application locks go, and those who wait for them get
// them. Nothing of the client may run, nor come later. It does not wait for anybody.
func (cl *Client) Gone() {
	s := cl.s
	cl.gate.Lock()
	if cl.gone.Swap(true) {
		cl.gate.Unlock()
		return
	}
	cl.gate.Unlock()
	s.mu.Lock()
	delete(s.clients, cl.id)
	s.mu.Unlock()
	cl.mu.Lock()
	cl.peer = nil
	cl.mu.Unlock()
	cl.dropHeld(func(*rpc.Call) bool { return true })
	s.park.drop(func(p *parked) bool { return p.cl == cl })
	k := s.takeWork()
	defer s.giveWork(k)
	s.send.drop(cl)
	s.ns.Evict(s.now(), cl.id, &k.fx)
	s.run(k)
}

// connection returns the control connection, nil when there is none.
func (cl *Client) connection() Peer {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.peer
}

// lost notes that p turned out to be dead before Disconnected told so.
func (cl *Client) lost(p Peer) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.peer == p {
		cl.peer, cl.alone = nil, time.Now()
	}
}

// silence is how long nothing has been heard of the client, and whether it has no connection.
func (cl *Client) silence() (d time.Duration, alone bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.peer == nil {
		return time.Since(cl.alone), true
	}
	return time.Since(cl.peer.LastHeard()), false
}

// misled reports whether the client may still rely on its locks because it was told of a longer lock timeout than holds now: for
// half of that after it was heard last. One that has a connection loses it, and is told when it connects anew.
func (cl *Client) misled(timeout time.Duration) bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.told <= timeout {
		return false
	}
	if cl.peer != nil {
		cl.peer.Close()
		cl.peer, cl.alone = nil, time.Now()
	}
	return time.Since(cl.alone) < cl.told*3/4
}

// evict hands the client to the owner. It does not wait. One that is spared because it is misled comes up again.
func (s *Server) evict(cl *Client, why string) {
	if cl.misled(s.ns.Limits().LockTimeout) || cl.gone.Load() || cl.evicting.Swap(true) {
		return
	}
	s.goroutine(func() {
		s.count.evictions.Inc()
		s.log.Warn("client evicted", "client", cl.name, "why", why)
		if s.o.Evict != nil {
			s.o.Evict(cl, why)
		} else {
			cl.Gone()
		}
		cl.evicting.Store(false)
	})
}
