package rpc

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/fair"
)

// This file bounds the memory of all reads and writes at a server: max_memory_mb. Only bulk connections wait for it, so pings, lock requests
// and the replies to callbacks never do.

// memoryShare is what one target has of that memory.
type memoryShare struct {
	budget *fair.Budget
	// served counts the requests that have been at the target's disk and are over.
	served atomic.Uint64

	mu    sync.Mutex
	bytes int64 // guarded by mu
	// working counts the requests that have memory, but for the paused ones. guarded by mu
	working int
	waiters fair.Queue // guarded by mu
}

// shareOf returns the share of a target that has admitted a connection.
func (s *Server) shareOf(target string) *memoryShare {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shares[target] == nil {
		s.shares[target] = &memoryShare{budget: &s.bounds.memory}
	}
	return s.shares[target]
}

// isWorking reports whether any target has a request that will give memory back without the help of a client.
func (s *Server) isWorking() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, share := range s.shares {
		share.mu.Lock()
		working := share.working
		share.mu.Unlock()
		if working > 0 {
			return true
		}
	}
	return false
}

// takeLocked charges a request if there is room. A target without a working request is let past the limit: its paused requests may be waiting for
// this one.
func (m *memoryShare) takeLocked(cost int64) bool {
	if m.working == 0 {
		m.budget.Force(cost)
	} else if !m.budget.Take(m.bytes, cost) {
		return false
	}
	m.bytes += cost
	m.working++
	return true
}

// serveLocked admits the waiters that there is room for.
func (m *memoryShare) serveLocked() {
	for m.waiters.Len() > 0 && m.takeLocked(m.waiters.Next()) {
		m.waiters.Grant(0)
	}
}

// try charges a request if there is room and nobody waits.
func (m *memoryShare) try(cost int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.waiters.Len() == 0 && m.takeLocked(cost)
}

// await charges a request in its turn. It returns false if closed is closed before.
func (m *memoryShare) await(flow fair.Flow, cost int64, closed <-chan struct{}) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.waiters.Push(flow, cost)
	m.serveLocked()
	_, granted := m.waiters.Wait(w, &m.mu, closed, nil)
	m.serveLocked()
	return granted
}

// memoryCharge is what one request has of a share. The zero value is nothing.
type memoryCharge struct {
	share *memoryShare
	bytes int64
	// paused says that the request waits for a lock, for quota or for another server. Written with share.mu held.
	paused atomic.Bool
	// atDisk says that it has come as far as the disk.
	atDisk bool
}

// setPaused takes the request out of the working ones, or puts it back.
func (c *memoryCharge) setPaused(paused bool) {
	m := c.share
	if m == nil || c.paused.Load() == paused {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.paused.Swap(paused) == paused {
		return
	}
	if paused {
		m.working--
		m.serveLocked()
	} else {
		m.working++
	}
}

// release gives the memory back. Unlike a node's account, a share is charged until then even if the connection has ended.
func (c *memoryCharge) release() {
	m := c.share
	if m == nil {
		return
	}
	if c.atDisk {
		m.served.Add(1)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.budget.Release(c.bytes)
	m.bytes -= c.bytes
	if !c.paused.Load() {
		m.working--
	}
	m.serveLocked()
	*c = memoryCharge{}
}

// chargeServer waits until the server has room for c, whose header has been read, or until the link is closed.
func (cn *Conn) chargeServer(c *Call) (err error) {
	h, cost := &c.Header, c.cost
	if cn.share == nil || !h.Op.Bulk() {
		return nil
	}
	if cost == 0 { // within the process
		if cost, err = cn.costOf(h); err != nil {
			return err
		}
	}
	if !cn.share.try(cost) {
		if err := cn.awaitServer(h, cost); err != nil {
			return err
		}
	}
	c.memory.share = cn.share
	c.memory.bytes = cost
	return nil
}

func (cn *Conn) awaitServer(h *wire.Header, cost int64) error {
	flow, err := cn.peekFlow(h)
	if err != nil {
		return err
	}
	cn.s.bounds.serverWaits.Note("reads and writes wait: rpc.server.max_memory_mb is in use", "peer", cn.peer, "target", cn.target)
	cn.beginWait(waitUnread)
	defer cn.endWait(waitUnread)
	if !cn.share.await(flow, cost, cn.l.closed) {
		return net.ErrClosed
	}
	return nil
}

// peekFlow looks ahead at the body of a READ or WRITE, in the connection's buffer, for whose it is.
func (cn *Conn) peekFlow(h *wire.Header) (fair.Flow, error) {
	if h.BodyLen > keepBodySize {
		return fair.Flow{}, nil
	}
	body, err := cn.l.peek(int(h.BodyLen))
	if err != nil {
		return fair.Flow{}, err
	}
	var m interface {
		Message
		GetObject() *wirepb.Object
	} = new(wirepb.ReadRequest)
	if h.Op == wire.OpWrite {
		m = new(wirepb.WriteRequest)
	}
	_ = m.UnmarshalVT(body) // The handler refuses a body that does not parse.
	return fair.NewFlow(m.GetObject().GetUser(), m.GetObject().GetJob()), nil
}
