package coherence

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/internal/procfs"
)

// This file tracks replies that the kernel may not have acted on yet.
//
// A reply only wakes the thread that has sent the request. That thread enters the name or the attributes into the kernel's caches when it runs again, and
// no lock orders this with a notification. A notification that overtakes the reply takes nothing back, and the stale reply is then believed for its whole
// timeout. So whoever takes something back first waits until the thread has sent another request, has gone to sleep, or has run for a while.
//
// Invariant: a reply that lets the kernel cache something is noted here before the client decides on its timeout, and its handler does not block afterwards.

// replyTable has at most one reply for each thread. Safe for concurrent use.
type replyTable struct {
	shards [16]replyShard
}

type replyShard struct {
	// count is len(byThread), so that an empty shard costs no lock.
	count    atomic.Int32
	mu       sync.Mutex
	byThread map[uint32]pendingReply // guarded by mu
}

// pendingReply is a reply about a node, or a listing of the directory node.
type pendingReply struct {
	unique, node uint64
	listing      bool
	// began is when the first entry of a listing was noted.
	began time.Time
	// sent says that the kernel has the reply.
	sent bool
	// threadRun begins when the reply is sent.
	threadRun
}

// threadRun finds out whether a thread has run since some moment.
type threadRun struct {
	// runnable says that the thread was seen runnable since, with ran as its processor time.
	runnable bool
	ran      time.Duration
}

// applyTime is how much processor time proves that a thread is past a reply. A listing, the longest one, takes some tens of microseconds.
const applyTime = 2 * time.Millisecond

func (t *replyTable) shard(thread uint32) *replyShard { return &t.shards[thread%uint32(len(t.shards))] }

// expect notes the reply to a request. Precondition: the caller can be seen.
func (t *replyTable) expect(h *fuse.InHeader, node uint64, listing bool) {
	s := t.shard(h.Pid)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byThread == nil {
		s.byThread = make(map[uint32]pendingReply)
	}
	r := pendingReply{unique: h.Unique, node: node, listing: listing}
	if listing {
		if was := s.byThread[h.Pid]; was.unique == h.Unique && was.listing {
			return
		}
		r.began = time.Now()
	}
	s.byThread[h.Pid] = r
	s.count.Store(int32(len(s.byThread)))
}

// replied is called after the reply to any request was written.
func (t *replyTable) replied(h *fuse.InHeader) {
	s := t.shard(h.Pid)
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.byThread[h.Pid]; ok && r.unique == h.Unique {
		r.sent = true
		s.byThread[h.Pid] = r
	}
}

// received is called for each request that arrives. A thread that sends one is past its earlier replies, but READ, WRITE and RELEASE may have been
// queued in the background before them.
func (t *replyTable) received(h *fuse.InHeader) {
	s := t.shard(h.Pid)
	if s.count.Load() == 0 || h.Opcode == opRead || h.Opcode == opWrite || h.Opcode == opRelease || h.Opcode == opReleasedir {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byThread, h.Pid)
	s.count.Store(int32(len(s.byThread)))
}

// threadReply is a pending reply with its thread.
type threadReply struct {
	thread uint32
	pendingReply
}

// pending lists the replies that match.
func (t *replyTable) pending(matches func(pendingReply) bool) (list []threadReply) {
	for i := range t.shards {
		s := &t.shards[i]
		if s.count.Load() == 0 {
			continue
		}
		s.mu.Lock()
		for thread, r := range s.byThread {
			if matches(r) {
				list = append(list, threadReply{thread, r})
			}
		}
		s.mu.Unlock()
	}
	return list
}

// await waits until the kernel has acted on all replies that match now.
func (t *replyTable) await(proc *procfs.FS, matches func(pendingReply) bool) {
	for _, r := range t.pending(matches) {
		_ = pollUntil(context.Background(), func() bool { return t.applied(proc, r.thread, r.unique) })
	}
}

// sweep forgets the replies that the kernel has acted on, so that threads which never come back do not fill the table.
func (t *replyTable) sweep(proc *procfs.FS) {
	for _, r := range t.pending(func(r pendingReply) bool { return r.sent }) {
		t.applied(proc, r.thread, r.unique)
	}
}

// applied looks at a thread once, and reports whether it is past the reply with this number.
func (t *replyTable) applied(proc *procfs.FS, thread uint32, unique uint64) bool {
	s := t.shard(thread)
	s.mu.Lock()
	r, ok := s.byThread[thread]
	s.mu.Unlock()
	if !ok || r.unique != unique {
		return true
	}
	if !r.sent {
		return false
	}
	state := proc.State(thread)
	past := r.observe(state) && !(state.Code == 'D' && r.listing && proc.WaitsForDentry(thread))
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.byThread[thread].unique != unique:
		return true
	case past:
		delete(s.byThread, thread)
		s.count.Store(int32(len(s.byThread)))
	default:
		s.byThread[thread] = r
	}
	return past
}

// observe takes a state that the thread had after that moment, and reports whether the thread has run since.
func (r *threadRun) observe(s procfs.ThreadState) bool {
	switch {
	case s.Code != 'R':
		return true
	case s.Ran == 0:
		return false
	case !r.runnable:
		r.runnable = true
		r.ran = s.Ran
	}
	return s.Ran >= r.ran+applyTime
}

// sweepReplies runs until the mount ends.
func (m *mount) sweepReplies() {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-m.life.Done():
			return
		case <-tick:
			m.replies.sweep(m.proc)
			m.readers.sweep(m.proc, func(node uint64) bool {
				reads, _ := m.client.ReadsPages(m.FID(node))
				return reads
			})
			m.reads.sweep(m.proc)
			m.proc.Trim()
		}
	}
}

// canObserve reports whether the thread of a request can be observed. Any other one gets no reply that the kernel could cache in a race with its recall.
func (m *mount) canObserve(h *fuse.InHeader) bool { return h.Pid != 0 && m.seesThreads }
