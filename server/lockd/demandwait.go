package lockd

import (
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
)

// demandWait is a request that waits until a client has executed a Demand.
type demandWait struct {
	res            ldlm.ResID
	holder, waiter Recipient
	since          time.Duration
}

// demandWaits are bounded by the requests in flight.
type demandWaits struct {
	mu   sync.Mutex
	list []*demandWait // oldest first; guarded by mu
}

// NoteWait makes Contended show, until end is called, that a request of waiter waits for an inode that holder has without a lock.
// waiter is nil for the server itself.
func (s *Server) NoteWait(res ldlm.ResID, holder, waiter *Client) (end func()) {
	return s.NoteWaitOf(res, holder, Recipient{Client: waiter})
}

// NoteWaitOf is NoteWait for a request that says who asks.
func (s *Server) NoteWaitOf(res ldlm.ResID, holder *Client, waiter Recipient) (end func()) {
	return s.NoteWaitBetween(res, Recipient{Client: holder}, waiter)
}

// NoteWaitBetween is NoteWaitOf that also says for whom the inode is held. If the holder has a lock on it, that lock's asker counts instead.
func (s *Server) NoteWaitBetween(res ldlm.ResID, holder, waiter Recipient) (end func()) {
	locks, _ := s.ns.Resource(s.now(), res)
	for _, l := range locks.Holders {
		if l.Client == holder.Client.id && l.By.User != 0 {
			holder.By = l.By
		}
	}
	d := &s.demanded
	w := &demandWait{res: res, holder: holder, waiter: waiter, since: s.now()}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.list = append(d.list, w)
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.list = slices.DeleteFunc(d.list, func(other *demandWait) bool { return other == w })
	}
}

// demandWaits returns the n oldest of NoteWait's, each as a wait for an exclusive lock.
func (s *Server) demandWaits(n int) (all []Contended) {
	d := &s.demanded
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, w := range d.list[:min(n, len(d.list))] {
		holder := Party{Client: w.holder.Client.name, By: w.holder.By, Mode: ldlm.EX, Bits: ldlm.Full, Blocked: true}
		waiter := Party{Client: s.nameOf(ldlm.Local), By: w.waiter.By, Mode: ldlm.PR, Bits: ldlm.Full, Held: s.now() - w.since}
		if w.waiter.Client != nil {
			waiter.For = w.waiter.Client.name
		}
		all = append(all, Contended{Res: w.res, Granted: 1, Waiting: 1, Holders: []Party{holder}, Waiters: []Party{waiter}})
	}
	return all
}
