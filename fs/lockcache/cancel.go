package lockcache

import (
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

const (
	// cancelBatch bounds the handles of one request; beyond it others of the server's workers wait too long.
	cancelBatch = 512
	// cancelSenders is how many CANCELs are in flight at once: one alone goes without waiting for the one before, and what
	// comes while two are away goes together.
	cancelSenders = 2
	// cancelGather is how long the cancel of a lock that nobody has asked for waits for others. A blocking AST ends the wait.
	cancelGather = 2 * time.Millisecond
)

// cancelled is a lock whose cancel is to be sent. own is 0 when the mirror does not have it, and remote too for a close alone.
type cancelled struct {
	own, remote ldlm.Handle
	// close is the handle of a cached open of the inode res that is closed first, 0 for none.
	res   ldlm.ResID
	close uint64
	// convert, if not nil, is the job whose conversion is sent instead of a cancel.
	convert *job
}

// canceller sends cancels, many in a request.
//
// Invariant: the mirror has a lock until the answer to its cancel is there, so that a blocking AST which crosses finds it.
type canceller struct {
	c       *Cache
	workers sync.WaitGroup

	mu        sync.Mutex
	locks     []cancelled   // guarded by mu
	waiting   []ldlm.Handle // wishes to withdraw; guarded by mu
	senders   int           // guarded by mu
	inFlight  int           // handles; guarded by mu
	idle      handover.Cond // broadcast when all is sent; guarded by mu
	due       bool          // something that is queued waits for no more; guarded by mu
	gathering bool          // a timer will start a sender; guarded by mu
	closed    bool          // guarded by mu
}

// push queues a cancel; it never waits.
func (k *canceller) push(own, remote ldlm.Handle) { k.add(cancelled{own: own, remote: remote}, true) }

// gather is push for a lock that nobody waits for.
func (k *canceller) gather(own, remote ldlm.Handle) {
	k.add(cancelled{own: own, remote: remote}, false)
}

// add queues a cancel or a conversion, which is sent at once if it is urgent.
func (k *canceller) add(l cancelled, urgent bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.locks = append(k.locks, l)
	if urgent {
		k.startLocked()
	} else if !k.gathering {
		k.gathering = true
		time.AfterFunc(cancelGather, k.gathered)
	}
}

// hurry sends what has been gathered.
func (k *canceller) hurry() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.locks) > 0 && !k.due {
		k.startLocked()
	}
}

func (k *canceller) gathered() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.gathering = false; len(k.locks) > 0 {
		k.startLocked()
	}
}

// withdraw queues the end of a wish whose answer this client does not have, or not wait for any more.
func (k *canceller) withdraw(own ldlm.Handle) {
	k.mu.Lock()
	k.waiting = append(k.waiting, own)
	k.startLocked()
	k.mu.Unlock()
}

func (k *canceller) startLocked() {
	k.due = true
	if k.senders < cancelSenders && !k.closed {
		k.senders++
		k.workers.Go(k.send)
	}
}

// cancelling is what one sender works with.
type cancelling struct {
	batch []cancelled
	req   wirepb.CancelRequest
	reply wirepb.CancelReply
}

// send sends what is queued until nothing is.
func (k *canceller) send() {
	s, _ := k.c.cancelMemory.Get().(*cancelling)
	if s == nil {
		s = new(cancelling)
	}
	for k.take(s) {
		s.reply.ResetVT()
		err := k.c.do(k.c.ctx, &rpc.Request{Op: wire.OpCancel, Body: &s.req, Reply: &s.reply})
		if err == nil {
			k.c.observe(s.reply.Slv, s.reply.LockLimit)
		} else if k.c.ctx.Err() == nil {
			// Lost with the export, or refused: nothing that was in it is held there any more, or the target ends it.
			k.c.log.Debug("cancels were not answered", "locks", len(s.batch), "error", err)
		}
		k.c.figs.cancelRPCs.Inc()
		k.c.figs.cancelledLocks.Add(int64(len(s.req.Locks)))
		s.finish(k.c, err)
	}
	k.c.cancelMemory.Put(s)
}

// add puts one lock into the request.
func (s *cancelling) add(l cancelled) {
	s.batch = append(s.batch, l)
	if j := l.convert; j != nil {
		s.req.Converts = append(s.req.Converts, &wirepb.ConvertRequest{Lock: uint64(l.remote), Bits: uint32(j.desc.Bits &^ j.bits)})
	} else if l.remote != 0 {
		s.req.Locks = append(s.req.Locks, uint64(l.remote))
	}
	if l.close != 0 {
		f := l.res.FID()
		s.req.Closes = append(s.req.Closes, &wirepb.CachedOpen{Seq: uint64(f.Seq), Oid: f.OID, Handle: l.close})
	}
}

// finish enters the reply, or the request's error, for each lock of the request.
func (s *cancelling) finish(c *Cache, err error) {
	kept := s.reply.KeptBits
	for _, l := range s.batch {
		if err != nil || slices.Contains(s.reply.StillOpen, l.close) {
			c.stillOpen(l.res, l.close)
		}
		if j := l.convert; j != nil {
			d := j.desc
			if d.Bits = 0; len(kept) > 0 {
				d.Bits, kept = ldlm.Bits(kept[0]), kept[1:]
			}
			c.converted(j, d, err)
		} else if l.own != 0 {
			c.forget(l.own)
		}
	}
}

// forget drops a lock that has been given back.
func (c *Cache) forget(own ldlm.Handle) {
	c.ns.Drop(own)
	c.called.forget(own)
}

// take fills a request with what is queued; false when the sender is to end.
func (k *canceller) take(s *cancelling) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.inFlight -= len(s.batch)
	s.batch, s.req.Locks, s.req.Waiting = s.batch[:0], s.req.Locks[:0], s.req.Waiting[:0]
	s.req.Converts, s.req.Closes = nil, nil
	n := 0
	if k.due {
		n = min(len(k.locks), cancelBatch)
	}
	k.due = k.due && n < len(k.locks)
	for _, l := range k.locks[:n] {
		s.add(l)
	}
	k.locks = k.locks[:copy(k.locks, k.locks[n:])]
	w := min(len(k.waiting), cancelBatch)
	for _, h := range k.waiting[:w] {
		s.req.Waiting = append(s.req.Waiting, uint64(h))
	}
	k.waiting = k.waiting[:copy(k.waiting, k.waiting[w:])]
	k.inFlight += n
	if n+w > 0 && !k.closed {
		return true
	}
	k.senders--
	if k.senders == 0 {
		k.idle.Broadcast()
	}
	return false
}

// forgetAll drops what is queued: the locks are lost.
func (k *canceller) forgetAll() {
	k.mu.Lock()
	k.locks, k.waiting = k.locks[:0], k.waiting[:0]
	k.mu.Unlock()
}

// flushed is closed when all that is queued now has been answered.
func (k *canceller) flushed() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.locks) > 0 {
		k.startLocked()
	}
	if k.senders == 0 {
		done := make(chan struct{})
		close(done)
		return done
	}
	return k.idle.Next()
}

// depth is the number of locks whose cancel is queued or not answered.
func (k *canceller) depth() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return int64(len(k.locks) + k.inFlight)
}

// close drops what is queued and waits for the senders.
func (k *canceller) close() {
	k.mu.Lock()
	k.closed = true
	k.mu.Unlock()
	k.workers.Wait()
}
