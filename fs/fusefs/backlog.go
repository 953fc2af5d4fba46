package fusefs

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/internal/base/fair"
	"golang.org/x/sys/unix"
)

// This file lets the users of a mount take turns. The kernel hands out requests in the order of their arrival, so on a busy mount each call of
// one user waits behind a call of every thread of another. While several users are active, the readers therefore empty the kernel's queue into a
// backlog, and serve that fairly.
//
// Invariant: while the backlog has a request, no reader sleeps in read(2). So whoever has a turn to read serves the backlog.

const (
	// backlogMax bounds the backlog. Further requests wait in the kernel.
	backlogMax = 1024
	// sharedRequests is how many requests in a row must come from one user until the mount counts as that user's alone.
	sharedRequests = 16384
	// newRequests is how many of a thread's first requests are a flow apart from its user's busy threads, like the new flows of FQ-CoDel. A
	// thread that begins often holds the kernel's lock of a common directory, for which other users wait where no backlog sees them.
	newRequests = 16
)

// backlog is the requests that have been read, and that no reader has begun to serve.
type backlog struct {
	size atomic.Int32 // written with mu held

	mu sync.Mutex
	// releases are served first, so that no request passes the release of a file that its caller has closed before. guarded by mu
	releases, others fair.Queue
	sleepers         int  // readers in a read(2) that blocks; guarded by mu
	nonblocking      bool // the descriptor's mode; guarded by mu
	stopped          bool // nothing more is read: see stopReading; guarded by mu
	// user has sent the last request, and shared is what is left of sharedRequests. guarded by mu
	user    uint64
	shared  int
	threads [512]recentThread // by their numbers; guarded by mu
}

// recentThread remembers a thread's user for requests that name none. One that is out of date affects only the order.
type recentThread struct {
	thread, uid uint32
	requests    uint64
}

// hasRequest reports whether receive would return at once.
func (s *server) hasRequest() bool { return s.backlog.size.Load() > 0 || s.pending() }

// receive waits for the next request, which r.b has then.
func (s *server) receive(r *reader) error {
	q := &s.backlog
	q.mu.Lock()
	if q.sleepers == 0 && q.shared > 0 && !q.stopped && s.hasRequest() {
		s.fillBacklogLocked()
	}
	if b := q.takeLocked(); b != nil {
		q.mu.Unlock()
		s.exchange(r, b)
		return nil
	}
	if q.stopped {
		q.mu.Unlock()
		return errStopped
	}
	err := q.setNonblockingLocked(s.fd, false)
	q.sleepers++
	q.mu.Unlock()
	if err == nil {
		_, err = s.read(r.b)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sleepers--
	if err == nil {
		s.noteFlowLocked(r.b.header())
	} else if q.stopped {
		return errStopped
	}
	return err
}

// fillBacklogLocked reads what the kernel has, without waiting. An error is left to the next read that blocks.
func (s *server) fillBacklogLocked() {
	q := &s.backlog
	if q.setNonblockingLocked(s.fd, true) != nil {
		return
	}
	for q.size.Load() < backlogMax {
		b := s.takeBuffers()
		h, err := s.read(b)
		if err != nil {
			s.giveBuffers(b)
			if !errors.Is(err, unix.EAGAIN) {
				q.shared = 0
			}
			return
		}
		q.size.Add(1)
		if isRelease(h) || isForget(h) {
			q.releases.Put(fair.Flow{}, b)
		} else {
			q.others.Put(s.noteFlowLocked(h), b)
		}
	}
}

// takeLocked returns the request whose turn it is, or nil.
func (q *backlog) takeLocked() *buffers {
	from := &q.releases
	if from.Len() == 0 {
		from = &q.others
	}
	if from.Len() == 0 {
		return nil
	}
	q.size.Add(-1)
	return from.Take().(*buffers)
}

func (q *backlog) setNonblockingLocked(fd int, on bool) error {
	if q.nonblocking == on {
		return nil
	}
	if err := unix.SetNonblock(fd, on); err != nil {
		return err
	}
	q.nonblocking = on
	return nil
}

// noteFlowLocked counts a request for its thread and its user, and returns its flow. The kernel's own requests and the mount's have the zero one.
func (s *server) noteFlowLocked(h *fuse.InHeader) fair.Flow {
	if h.Pid == 0 || s.mount == nil || (s.cache != nil && s.cache.IsInternal(h)) {
		return fair.Flow{}
	}
	q := &s.backlog
	recent := &q.threads[h.Pid%uint32(len(q.threads))]
	if recent.thread != h.Pid {
		*recent = recentThread{thread: h.Pid, uid: noID}
	}
	if h.Uid != noID {
		recent.uid = h.Uid
	} else if recent.uid == noID {
		recent.uid, _ = s.mount.callers.idsOf(h.Pid)
	}
	recent.requests++
	flow := fair.Flow{User: uint64(recent.uid) + 1}
	if recent.requests <= newRequests {
		flow.Job = 1
	}
	if flow.User != q.user && q.user != 0 {
		q.shared = sharedRequests
	} else {
		q.shared = max(q.shared-1, 0)
	}
	q.user = flow.User
	return flow
}

// takeBuffers gives memory for a request of the backlog.
func (t *turns) takeBuffers() *buffers {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.buffersLocked()
}

// giveBuffers takes back memory that has no request.
func (t *turns) giveBuffers(b *buffers) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.finishLocked(b)
}

// exchange gives a reader a request of the backlog in the place of its empty memory.
func (t *turns) exchange(r *reader, b *buffers) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.finishLocked(r.b)
	r.b = b
}
