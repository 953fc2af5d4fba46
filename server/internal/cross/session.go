package cross

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/store"
)

// session is the coordinator's side of one connection to a participant.
type session struct {
	id   Session
	mdt  uint32
	peer Peer
	// ctx is that of all requests, and end ends it with the first error.
	ctx context.Context
	end context.CancelCauseFunc
	// decided tells of a new decision. It has the capacity 1.
	decided chan struct{}
	// requests has the goroutines of holds.
	requests sync.WaitGroup
}

// Serve runs one session with a participant, and returns why it has ended. The caller ends ctx when the connection
// breaks, and calls Serve again for the next one: the participant keeps its locks until then.
//
// Precondition: mdt is below fid.MaxMDTs, and no other call for it is under way.
func (c *Coordinator) Serve(ctx context.Context, mdt uint32, peer Peer) error {
	s := &session{id: c.nextSession(), mdt: mdt, peer: peer, decided: make(chan struct{}, 1)}
	s.ctx, s.end = context.WithCancelCause(ctx)
	s.end(c.sendDecisions(s))
	s.requests.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.links[mdt].failure = context.Cause(s.ctx)
	return context.Cause(s.ctx)
}

func (c *Coordinator) nextSession() Session {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serial++
	return Session{Starts: c.starts, Serial: c.serial}
}

// sendDecisions recovers the participant, and then sends it each further decision, until an error.
func (c *Coordinator) sendDecisions(s *session) error {
	// Without a session nothing is decided for the participant, so the recovery has every decision that relies on its holds.
	err := c.deliver(s, func(r Recovery) error { return s.peer.Recover(s.ctx, s.id, r) })
	if err != nil {
		return err
	}
	c.setSession(s.mdt, s)
	defer c.setSession(s.mdt, nil)
	apply := func(r Recovery) error {
		if len(r.Unconfirmed) == 0 { // The last request has taken them along.
			return nil
		}
		return s.peer.Apply(s.ctx, s.id, r.Unconfirmed)
	}
	for {
		select {
		case <-s.decided:
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
		if err := c.deliver(s, apply); err != nil {
			return err
		}
	}
}

func (c *Coordinator) setSession(mdt uint32, s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.links[mdt].session = s
	c.links[mdt].failure = nil
}

// deliver sends a participant's unconfirmed decisions once they are committed, and removes them after its reply.
func (c *Coordinator) deliver(s *session, send func(Recovery) error) error {
	decisions, published := c.unconfirmed(s.mdt)
	if err := c.table.Device.WaitCommitted(s.ctx, published); err != nil {
		return err
	}
	if err := send(decisions); err != nil {
		return err
	}
	return c.confirm(s.mdt, decisions.Unconfirmed)
}

func (c *Coordinator) unconfirmed(mdt uint32) (Recovery, store.Transno) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.links[mdt]
	return Recovery{Last: l.decisions.Last, Unconfirmed: slices.Clone(l.decisions.Unconfirmed)}, l.published
}

// confirm removes a participant's oldest decisions. It waits for no commit: after a crash they are sent again, and skipped.
func (c *Coordinator) confirm(mdt uint32, oldest []Decision) error {
	if len(oldest) == 0 {
		return nil
	}
	err := c.table.publish(func(tx *store.Tx) {
		for _, d := range oldest {
			tx.Delete(c.table.Index, decisionKey(mdt, d.Number))
		}
	})
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.links[mdt].removed { // Forget has dropped them.
		return nil
	}
	kept := &c.links[mdt].decisions
	kept.Unconfirmed = slices.Delete(kept.Unconfirmed, 0, len(oldest))
	c.links[mdt].since = time.Now()
	c.finishedLocked(mdt)
	close(c.confirmed)
	c.confirmed = make(chan struct{})
	return nil
}
