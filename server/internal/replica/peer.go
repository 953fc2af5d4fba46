package replica

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/strakefs/strake/fs/status"
)

// peer is another member, or a replica that has connected and may have joined in entries that this member lacks.
type peer struct {
	id            memberID
	control, data stream
	end           context.CancelFunc

	addresses   []string // the one that answered last is first; guarded by node.mu
	claimed     []string // by the peer itself, nil before it has connected; guarded by node.mu
	report      report   // guarded by node.mu
	lastContact bootTime // guarded by node.mu
	bothWays    bootTime // when it was last heard while it could be reached too; guarded by node.mu
	from        *conn    // on which its reports come, nil without; guarded by node.mu
	hungUp      bool     // that connection was closed by the peer's host; guarded by node.mu

	incarnation uint64 // whose streams count; guarded by node.mu
	tried       bool   // the first attempt to connect has ended; guarded by node.mu
}

// stream is the way to a peer.
type stream struct {
	queue chan outgoing // what does not fit is dropped
	up    atomic.Bool
	kick  chan struct{} // capacity 1: the peer is back
}

// outgoing is a message, or else a report.
type outgoing struct {
	message *pb.Message
	report  []byte
}

// send reports whether the message is on its way. A nil peer takes none.
func (p *peer) send(m *pb.Message) bool {
	if t := m.GetType(); p != nil && (t == pb.MsgApp || t == pb.MsgSnap) {
		return p.data.send(outgoing{message: m})
	}
	return p != nil && p.control.send(outgoing{message: m})
}

func (s *stream) send(out outgoing) bool {
	if !s.up.Load() {
		return false
	}
	select {
	case s.queue <- out:
		return true
	default:
		return false
	}
}

// meetMembersLocked makes the peers follow the state's members.
func (n *node) meetMembersLocked() {
	for id, p := range n.peers {
		if id < n.state.NextID && n.state.member(id).ID == 0 {
			p.end()
			delete(n.peers, id)
			delete(n.witnessed, id)
			delete(n.absences, id)
		}
	}
	for _, m := range n.state.Members {
		if p := n.peers[m.ID]; m.ID != n.id && (p == nil || p.from == nil) {
			n.meetLocked(m.ID, m.Addresses)
		}
	}
}

func (n *node) meetLocked(id memberID, addresses []string) *peer {
	p := n.peers[id]
	if p == nil {
		ctx, cancel := context.WithCancel(n.ctx)
		p = &peer{id: id, end: cancel}
		n.peers[id] = p
		for _, s := range []*stream{&p.control, &p.data} {
			s.queue = make(chan outgoing, 2*inFlightMessages)
			s.kick = make(chan struct{}, 1)
			n.wait.Go(func() { n.keepStream(ctx, p, s) })
		}
	}
	if !sameAddresses(p.addresses, addresses) {
		p.addresses = addresses
	}
	return p
}

// dial connects to a peer. Errors have kind status.WrongTarget.
func (n *node) dial(ctx context.Context, id memberID) (*conn, error) {
	var addresses []string
	n.mu.Lock()
	p, envelope := n.peers[id], request{Group: n.group, Forced: n.state.Forced, From: n.id, To: id, Format: n.o.format,
		Incarnation: n.start.Incarnation, Addresses: n.o.Addresses, Witnessed: n.witnessed[id]}
	if p != nil {
		addresses = slices.Concat(p.addresses, n.unclaimedLocked(p))
	}
	n.mu.Unlock()
	c, address, err := dial(ctx, n.o, addresses, envelope)
	if endsSender(err) {
		n.end(err)
		return nil, errNotLeader
	}
	if err == nil {
		n.mu.Lock()
		p.addresses = withFirst(p.addresses, address)
		n.mu.Unlock()
	}
	return c, err
}

// unclaimedLocked are the seeds at which a silent peer may be. If all replicas have moved, nobody else can tell.
func (n *node) unclaimedLocked(silent *peer) []string {
	return slices.DeleteFunc(slices.Clone(n.o.Seeds), func(seed string) bool {
		for _, p := range n.peers {
			if (p == silent || n.reportsLocked(p)) && slices.Contains(p.addresses, seed) {
				return true
			}
		}
		return slices.Contains(n.o.Addresses, seed)
	})
}

// openStream connects to a peer, and hears it as a witness.
func (n *node) openStream(ctx context.Context, p *peer) (*conn, error) {
	c, err := n.dial(ctx, p.id)
	if err != nil {
		return nil, err
	}
	c.patience = silentTicks * n.o.tick
	var seen progress
	if err = c.call(verbStream, n.o.Addresses, &seen); err == nil {
		err = n.checkCurrent(seen)
	}
	if endsSender(err) {
		n.end(err)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// withFirst moves an address to the front, if it is among them.
func withFirst(addresses []string, first string) []string {
	if i := slices.Index(addresses, first); i > 0 {
		return slices.Concat([]string{first}, addresses[:i], addresses[i+1:])
	}
	return addresses
}

// keepStream keeps a stream connected until ctx ends.
func (n *node) keepStream(ctx context.Context, p *peer, s *stream) {
	for failures := 0; ; failures++ {
		c, err := n.openStream(ctx, p)
		n.step(func() {
			p.tried = true
			n.vetLocked()
			if err == nil {
				s.up.Store(true)
				n.broadcastLocked() // before any vote, so that a new leader knows the clocks of its majority
			}
		})
		if err == nil {
			n.pump(c, s)
			failures = 0
		} else if failures == 2 && s == &p.control && ctx.Err() == nil {
			v := n.view()
			n.o.Log.Warn("cannot reach a replica, trying again", "node", v.member(p.id).Name, "err", err)
		}
		select {
		case <-time.After(time.Duration(min(1+failures, 10)) * n.o.tick):
		case <-s.kick:
		case <-ctx.Done():
			return
		}
	}
}

// pump sends a stream's queue until the connection fails.
func (n *node) pump(c *conn, s *stream) {
	dead := make(chan struct{})
	go func() {
		defer close(dead)
		for err := error(nil); err == nil; {
			_, _, err = c.read(nil)
		}
		c.close()
	}()
	alive := time.NewTicker(heartbeatTicks * n.o.tick)
	defer alive.Stop()
	var frame []byte
	for err := error(nil); err == nil; {
		select {
		case out := <-s.queue:
			if out.message == nil {
				err = c.send(frameReport, out.report)
			} else if frame, err = (proto.MarshalOptions{}).MarshalAppend(newFrame(frame, frameMessage), out.message); err == nil {
				err = c.write(frame)
			}
		case <-alive.C:
			frame = nil
			err = c.send(frameAlive, nil)
		case <-dead:
			err = os.ErrClosed
		}
	}
	s.up.Store(false)
	for c.close(); len(s.queue) > 0; {
		<-s.queue
	}
	<-dead
}

// checkSender says why a request is not for this member, or why its sender is no member.
func (n *node) checkSender(q *request) error {
	v := n.view()
	formerMember := q.From < v.NextID && v.member(q.From).ID == 0
	switch {
	case q.Group != n.group:
		return status.Errorf(status.WrongTarget, "a replica of another file system answers there")
	case q.Forced < v.Forced:
		return ErrRemoved
	case q.Forced == v.Forced && formerMember && n.log.HardState().GetCommit() >= v.Changed:
		if v.find(func(m member) bool { return sameAddresses(m.Addresses, q.Addresses) }).ID != 0 {
			return errOutdated // Its host is a member under a later number.
		}
		return ErrRemoved
	case q.Forced > v.Forced || q.To != n.id || q.From == n.id || formerMember:
		return status.Errorf(status.WrongTarget, "another replica answers there")
	}
	if err := v.checkFormat(q.Format); err != nil {
		return err
	}
	return n.checkCurrent(q.Witnessed)
}

// serveStream takes a peer's messages and reports until the connection fails, or either end is no member any more.
func (n *node) serveStream(c *conn, q *request) {
	if err := n.checkUnique(q); err != nil {
		_ = c.answer(nil, err) // The connection ends either way.
		return
	}
	var p *peer
	var seen progress
	var addresses []string
	if json.Unmarshal(q.Body, &addresses) == nil && len(addresses) > 0 {
		n.step(func() {
			p = n.meetLocked(q.From, addresses)
			if p.incarnation != q.Incarnation {
				n.loseLocked(p, true)
			}
			p.claimed = addresses
			p.incarnation = q.Incarnation
			seen = n.witnessed[p.id]
		})
	}
	c.patience = silentTicks * n.o.tick
	if p == nil || c.answer(seen, nil) != nil {
		return
	}
	wake(p.control.kick)
	wake(p.data.kick)
	ctx, cancel := context.WithCancel(n.ctx)
	var alive sync.WaitGroup
	alive.Go(func() {
		defer c.close()
		for sleep(ctx, heartbeatTicks*n.o.tick) && n.checkSender(q) == nil && c.send(frameAlive, nil) == nil {
		}
	})
	err := n.readStream(c, p, q.Incarnation)
	n.step(func() {
		if p.from == c {
			n.loseLocked(p, !errors.Is(err, os.ErrDeadlineExceeded))
		}
	})
	cancel()
	c.close()
	alive.Wait()
}

// loseLocked notes that a peer's reports have ended.
func (n *node) loseLocked(p *peer, hungUp bool) {
	p.from = nil
	p.hungUp = hungUp
	if n.lead == p.id {
		_ = n.raft.ForgetLeader() // It cannot fail on a follower.
	}
}

func (n *node) readStream(c *conn, p *peer, incarnation uint64) error {
	var buf []byte
	for {
		kind, body, err := c.read(buf)
		if err != nil {
			return err
		}
		n.mu.Lock()
		replaced := p.incarnation != incarnation
		n.mu.Unlock()
		if replaced {
			return errDuplicate
		}
		buf = body
		switch kind {
		case frameMessage:
			m := new(pb.Message)
			if err := proto.Unmarshal(body, m); err != nil || m.GetFrom() != p.id || m.GetTo() != n.id {
				return errors.Join(status.Protocol, err)
			}
			n.o.deliver(m, n.receive)
		case frameReport:
			var r report
			if err := json.Unmarshal(body, &r); err != nil {
				return err
			}
			n.step(func() {
				p.report = r
				p.lastContact = n.o.Uptime()
				p.from = c
				p.hungUp = false
				if p.control.up.Load() {
					p.bothWays = p.lastContact
				}
				if r.Position > n.witnessed[p.id].Position {
					n.witnessed[p.id] = progress{incarnation, r.Position}
				}
				n.clock.set(n.agreedTimeLocked())
			})
		default:
			buf = nil
		}
	}
}
