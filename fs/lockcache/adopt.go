package lockcache

import (
	"sync"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file is about locks that come with the answers to other requests: lookup, getattr, open, readdir. The client names
// no handle for them, so their blocking AST carries the server's only, and it may overtake the answer.

// Window is the time from before a request whose answer may bring locks until these were adopted. Its zero value is closed;
// it is the caller's and is not copied while open.
type Window struct {
	seq        uint64
	epoch      uint64
	prev, next *Window
	open       bool
}

// earlyRecall is a blocking AST for a lock that is not here yet.
type earlyRecall struct {
	recall ldlm.Recall
	upTo   uint64 // number of the newest window open then: the lock can only come with one of those
	since  time.Duration
}

// earlyRecallsMax bounds recalls that came before their locks. At the bound, what open windows bring is given back.
const earlyRecallsMax = 4096

// adoption keeps the open windows, and the recalls that may be for what they bring.
//
// Invariant: a recall is in early only while a window is open that was open when it came.
type adoption struct {
	mu     sync.Mutex
	head   Window                      // ring of open windows, oldest first; guarded by mu
	seq    uint64                      // of the newest; guarded by mu
	early  map[ldlm.Handle]earlyRecall // by the server's handle; guarded by mu
	refuse uint64                      // windows up to this one bring nothing; guarded by mu
}

func (a *adoption) init() {
	a.head.prev, a.head.next = &a.head, &a.head
	a.early = map[ldlm.Handle]earlyRecall{}
}

// Expect opens a window, before the request is sent.
func (c *Cache) Expect(w *Window) {
	c.life.RLock()
	w.epoch = c.epoch
	c.life.RUnlock()
	a := &c.adoption
	a.mu.Lock()
	a.seq++
	w.seq, w.open = a.seq, true
	w.prev, w.next = a.head.prev, &a.head
	w.prev.next, w.next.prev = w, w
	a.mu.Unlock()
}

// Done closes a window, when the answer's locks were adopted or there was no answer.
func (c *Cache) Done(w *Window) {
	if !w.open {
		return
	}
	a := &c.adoption
	a.mu.Lock()
	w.prev.next, w.next.prev = w.next, w.prev
	w.prev, w.next, w.open = nil, nil, false
	var lost []ldlm.Handle
	if len(a.early) > 0 {
		oldest := a.seq + 1
		if a.head.next != &a.head {
			oldest = a.head.next.seq
		}
		for h, r := range a.early {
			if r.upTo < oldest {
				delete(a.early, h)
				lost = append(lost, h)
			}
		}
	}
	a.mu.Unlock()
	for _, h := range lost { // its answer did not come, or it had gone back before: the server waits for it in vain
		c.cancels.push(0, h)
	}
}

// Adopt enters a lock that came with the answer to w's request and returns it pinned: unpin it when what it covers has
// been put into the cache. Of a lock that this client has already, with all its bits, the older one is kept and returned.
// false: it cannot be used, and is given back; what came with it must not be cached.
func (c *Cache) Adopt(w *Window, g *wirepb.LockGrant, data any) (Grant, bool) {
	remote := ldlm.Handle(g.Lock)
	if remote == 0 {
		return Grant{}, false
	}
	var a ldlm.Answer
	res, _, err := wire.Grant(g, &a)
	if err != nil || !a.Desc.Mode.Valid() {
		c.log.Warn("a lock that came with an answer makes no sense and is given back", "lock", remote, "error", err)
		c.cancels.push(0, remote)
		return Grant{}, false
	}
	if !a.Blocked {
		want := ldlm.Wanted{Res: res, Modes: Serving(a.Desc.Mode), Bits: a.Desc.Bits, Extent: a.Desc.Extent}
		if had, ok := c.Match(&want); ok {
			c.adoption.settled(remote)
			c.cancels.gather(0, remote) // A listing can bring a thousand of these.
			c.figs.adoptedTwice.Inc()
			had.HasLVB = decodeLVB(g.Lvb, new(wirepb.LVB), &had.LVB)
			return had, true
		}
	}
	own, recall, called := c.enterAdopted(w, res, &a, data)
	switch {
	case own == 0:
		c.cancels.push(0, remote)
		return Grant{}, false
	case called:
		var fx ldlm.Effects
		if c.callBack(own, remote, &recall, &fx) != nil {
			return Grant{}, false
		}
	case a.Blocked:
		c.called.add(own, remote, c.now())
	}
	c.figs.adopted.Inc()
	out := Grant{Handle: own, Desc: a.Desc, Data: data}
	if len(g.Lvb) > 0 {
		out.HasLVB = decodeLVB(g.Lvb, new(wirepb.LVB), &out.LVB)
	}
	return out, true
}

// find is what a blocking AST without own handle does: it returns the lock's own handle; 0 and true when the lock may be on
// its way, then the recall is kept; false when this client does not have it.
func (a *adoption) find(c *Cache, res ldlm.ResID, remote ldlm.Handle, r ldlm.Recall) (ldlm.Handle, bool) {
	// Under mu from the search to the note, so that Adopt misses none.
	a.mu.Lock()
	defer a.mu.Unlock()
	if own := c.remoteHandle(res, remote); own != 0 {
		return own, true
	}
	if a.head.next == &a.head {
		return 0, false
	}
	if len(a.early) >= earlyRecallsMax {
		a.refuse = a.seq
		return 0, false
	}
	e := a.early[remote]
	if e.upTo == 0 {
		e.since = c.now()
	} else { // called back for more: a whole lock, named as no bits, stays a whole one
		if r.Bits != 0 && e.recall.Bits != 0 {
			r.Bits |= e.recall.Bits
		} else {
			r.Bits = 0
		}
		r.Discard = r.Discard || e.recall.Discard
	}
	a.early[remote] = earlyRecall{recall: r, upTo: a.seq, since: e.since}
	return 0, true
}

// giveUpRecalls cancels the locks whose recalls have waited a third of the lock timeout for them. Their answers may be lost, and the request of an open
// window may wait for this very cancel.
func (c *Cache) giveUpRecalls(now time.Duration) {
	a, most := &c.adoption, c.ns.Limits().LockTimeout/3
	var lost []ldlm.Handle
	a.mu.Lock()
	for h, r := range a.early {
		if now-r.since >= most {
			a.refuse = max(a.refuse, r.upTo)
			delete(a.early, h)
			lost = append(lost, h)
		}
	}
	a.mu.Unlock()
	for _, h := range lost {
		c.cancels.push(0, h)
	}
}

// enterAdopted puts a lock into the mirror, unless it must not be used: then own is 0. It takes the recall that came before the lock, if there was one.
func (c *Cache) enterAdopted(w *Window, res ldlm.ResID, a *ldlm.Answer, data any) (own ldlm.Handle, r ldlm.Recall, called bool) {
	c.life.RLock()
	defer c.life.RUnlock()
	k := &c.adoption
	k.mu.Lock() // No match may find a lock that is refused: its cancel may be at the server.
	defer k.mu.Unlock()
	e, called := k.early[a.Remote]
	delete(k.early, a.Remote)
	if c.epoch != w.epoch || !w.open || c.ctx.Err() != nil || w.seq <= k.refuse {
		return 0, r, false
	}
	if own = c.ns.Prepare(&ldlm.Request{Res: res, Mode: a.Desc.Mode, Bits: a.Desc.Bits, Extent: a.Desc.Extent, Data: data}); own != 0 {
		c.ns.Settle(own, a)
	}
	return own, e.recall, called
}

// settled forgets the recall of a lock that is given back at once.
func (a *adoption) settled(remote ldlm.Handle) {
	a.mu.Lock()
	delete(a.early, remote)
	a.mu.Unlock()
}
