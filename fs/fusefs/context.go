package fusefs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/internal/procfs"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/internal/client/writeback"
)

// requestContext is a request's context, without an allocation. It ends when the kernel has interrupted the request and
// its caller is being killed, when the mount is gone, to make room, to postpone a write, or when nobody could interrupt it.
type requestContext struct {
	watcher *watcher
	cancel  <-chan struct{}
	pid     uint32
	since   time.Time
	// tally gets the time of the request when it is freed; nil for none.
	tally *stats.Tally
	// spare says that the request may fail without harm: see makeRoom.
	spare atomic.Bool
	// mapped says that the request writes mapped pages: see postponeMapped.
	mapped atomic.Bool
	// closes is the file of a FLUSH, and fills that of a READ into the page cache. Both are nil for other requests: see endUninterruptible.
	closes, fills atomic.Pointer[client.Handle]
	// sends takes the place of closes while write-back has the file.
	sends atomic.Pointer[writeback.Cache]
	// ended is closed by the watcher; a context whose channel was closed is not used again.
	ended      chan struct{}
	prev, next *requestContext
}

// watchEvery is how often requests that have been running for longer than that are looked at.
const watchEvery = 200 * time.Millisecond

// watcher ends the contexts of callers that are being killed, and all when the mount is gone. Most requests end long before it looks at them.
type watcher struct {
	pool sync.Pool
	stop chan struct{}
	done chan struct{}
	// gone tells whether the kernel's side has ended, by abort or unmount: then nobody waits for an answer. nil never.
	gone func() bool
	// dropping tells whether somebody waits for the kernel to drop pages. nil never.
	dropping func() bool
	// refused counts the requests that makeRoom ends. It is set where dropping is.
	refused func()
	// away tells whether a target is away. nil never.
	away func() bool
	// proc tells which callers are being killed; it may be nil.
	proc *procfs.FS
	// callers tells whose a request is, and jobs of which job; either may be nil.
	callers *callers
	jobs    *Jobs
	// turns hears of a request that it is going to wait, and lets it park; it may be nil.
	turns *turns
	// fresh is the control of the field's LU-12034: no context is used twice.
	fresh *stats.Control

	mu sync.Mutex
	// head is a ring of the contexts in use. guarded by mu
	head requestContext
}

func (w *watcher) start() {
	w.head.prev, w.head.next = &w.head, &w.head
	w.pool.New = func() any { return &requestContext{watcher: w, ended: make(chan struct{})} }
	w.stop, w.done = make(chan struct{}), make(chan struct{})
	go w.run()
}

func (w *watcher) close() {
	close(w.stop)
	<-w.done
}

func (w *watcher) run() {
	defer close(w.done)
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	var look []suspect
	for {
		select {
		case <-w.stop:
			return
		case now := <-tick.C:
			look = w.interrupted(now, look[:0])
			if w.dropping != nil && w.dropping() {
				w.makeRoom(now)
			}
			w.postponeMapped(now)
			w.endUninterruptible(now)
		}
		if w.gone != nil && w.gone() {
			w.endAll()
		}
		for _, s := range look {
			// Without the lock: the context may be freed meanwhile, which end sees.
			if dying, known := w.proc.Dying(s.pid); dying || !known && s.waited >= blindWait {
				w.end(s.c, s.pid)
			}
		}
	}
}

// makeRoom ends spare requests where many have been waiting for a while. The kernel has backgroundMax places for read-ahead and mapped pages together. It
// writes a dirty page before it drops it, and READs that wait for that drop, here or on another mount, may have all places. Of a failed read-ahead
// it asks again for each page that somebody needs, in the foreground. It begins early: a mount that is not root's may have got fewer places.
func (w *watcher) makeRoom(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var late []*requestContext
	for c := w.head.next; c != &w.head; c = c.next {
		if now.Sub(c.since) >= watchEvery {
			late = append(late, c)
		}
	}
	if len(late) < congested/2 {
		return
	}
	for _, c := range late {
		if c.spare.Load() && c.Err() == nil {
			w.refused()
			c.endLocked()
		}
	}
}

// postponeMapped ends the WRITEs of mapped pages that wait while a target is away, which makes the client finish them in the background.
// The kernel neither interrupts such a WRITE nor names the task that waits for it, so this cannot be left until that task is killed.
func (w *watcher) postponeMapped(now time.Time) {
	waits := func(c *requestContext) bool { return c.mapped.Load() && now.Sub(c.since) >= watchEvery }
	found := false
	w.mu.Lock()
	for c := w.head.next; c != &w.head && !found; c = c.next {
		found = waits(c)
	}
	w.mu.Unlock()
	if !found || w.away == nil || !w.away() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := w.head.next; c != &w.head; c = c.next {
		if waits(c) {
			c.endLocked()
		}
	}
}

// endUninterruptible ends requests that wait for a target which is away, and that the kernel does not interrupt:
//
//   - The FLUSH of an exiting process. The kernel drops even SIGKILL for such a process, and nobody gets the result. The write-back goes on.
//   - A READ that may be read-ahead. Writes and truncates wait for its pages without regard to signals. Whoever needs one of them asks again, in a READ
//     of that page alone. Read-ahead can have one page too, so such a READ is ended only when its thread is dying.
func (w *watcher) endUninterruptible(now time.Time) {
	type waiting struct {
		c             *requestContext
		since         time.Time
		pid           uint32
		closes, fills *client.Handle
		sends         *writeback.Cache
		spare         bool
	}
	var late []waiting
	w.mu.Lock()
	for c := w.head.next; c != &w.head; c = c.next {
		r := waiting{c: c, since: c.since, pid: c.pid, closes: c.closes.Load(), fills: c.fills.Load(), sends: c.sends.Load(), spare: c.spare.Load()}
		if (r.closes != nil || r.fills != nil || r.sends != nil) && now.Sub(c.since) >= watchEvery {
			late = append(late, r)
		}
	}
	w.mu.Unlock()
	for _, r := range late {
		ends := false
		if (r.closes != nil && !r.closes.Reachable()) || (r.sends != nil && !r.sends.Reachable()) {
			ends = w.proc.Exiting(r.pid)
		} else if r.fills != nil && !r.fills.Reachable() {
			dying, _ := w.proc.Dying(r.pid)
			ends = r.spare || dying
		}
		w.mu.Lock()
		if ends && r.c.next != nil && r.c.since.Equal(r.since) { // The context may serve another request by now.
			r.c.endLocked()
		}
		w.mu.Unlock()
	}
}

// suspect is an interrupted request and its caller's thread.
type suspect struct {
	c   *requestContext
	pid uint32
	// waited is how long the request has been running.
	waited time.Duration
}

// blindWait is how long an interrupted request runs before it fails with EINTR, where its caller cannot be seen. The kernel sends the same interrupt
// for a timer's signal as for SIGKILL: failing at once breaks programs that handle signals, and never failing makes them unkillable while a server is away.
const blindWait = 10 * time.Second

// interrupted collects the contexts that have run for a while and were interrupted.
func (w *watcher) interrupted(now time.Time, out []suspect) []suspect {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := w.head.next; c != &w.head; c = c.next {
		if now.Sub(c.since) < watchEvery {
			continue
		}
		select {
		case <-c.cancel:
			out = append(out, suspect{c, c.pid, now.Sub(c.since)})
		default:
		}
	}
	return out
}

func (w *watcher) end(c *requestContext, pid uint32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.next == nil || c.pid != pid {
		return
	}
	select {
	case <-c.cancel:
		c.endLocked()
	default:
	}
}

// endAll ends every request: the kernel interrupts none when it ends the connection.
func (w *watcher) endAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := w.head.next; c != &w.head; c = c.next {
		c.endLocked()
	}
}

func (c *requestContext) endLocked() {
	if c.Err() == nil {
		close(c.ended)
	}
}

// begin makes a request's context; free gives it back, and reads the clock for its tally.
func (w *watcher) begin(cancel <-chan struct{}, pid uint32) *requestContext {
	c := w.pool.Get().(*requestContext)
	now := time.Now()
	w.mu.Lock()
	c.cancel, c.pid, c.since = cancel, pid, now
	c.prev, c.next = w.head.prev, &w.head
	c.prev.next, c.next.prev = c, c
	w.mu.Unlock()
	return c
}

func (w *watcher) free(c *requestContext) {
	w.mu.Lock()
	c.prev.next, c.next.prev = c.next, c.prev
	c.prev, c.next, c.cancel = nil, nil, nil
	w.mu.Unlock()
	if c.spare.Load() {
		c.spare.Store(false)
	}
	if c.mapped.Load() {
		c.mapped.Store(false)
	}
	if c.closes.Load() != nil {
		c.closes.Store(nil)
	}
	if c.fills.Load() != nil {
		c.fills.Store(nil)
	}
	if c.sends.Load() != nil {
		c.sends.Store(nil)
	}
	if c.tally != nil {
		c.tally.Since(c.since)
		c.tally = nil
	}
	select {
	case <-c.ended:
	default:
		if !w.fresh.On() {
			w.pool.Put(c)
		}
	}
}

// Deadline is never set.
func (c *requestContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// Done is closed when the caller is being killed.
func (c *requestContext) Done() <-chan struct{} { return c.ended }

// WillWait implements handover.Request.
func (c *requestContext) WillWait() {
	if w := c.watcher; w.turns != nil {
		w.mu.Lock()
		cancel := c.cancel // The request may be over.
		w.mu.Unlock()
		w.turns.waits(cancel)
	}
}

// YieldReader implements coherence.Request. Unlike WillWait it gives up the turn even if only one task is active.
func (c *requestContext) YieldReader() {
	if t := c.watcher.turns; t != nil {
		t.leave(c.cancel)
	}
}

// Park is for wakeup.ParkOf.
func (c *requestContext) Park() wakeup.Park {
	if t := c.watcher.turns; t != nil {
		return t.parkOf(c.cancel)
	}
	return nil
}

// Flow implements fair.Caller. The kernel's own requests, and those of threads that cannot be seen, are one flow.
func (c *requestContext) Flow() fair.Flow {
	uid, job, known := c.userAndJob()
	if !known {
		return fair.Flow{}
	}
	return fair.NewFlow(uid+1, job)
}

// Value offers the request to handover.WillWait and fair.FlowOf.
func (c *requestContext) Value(key any) any {
	if key == (handover.Key{}) || key == (fair.Key{}) {
		return c
	}
	return nil
}

// Err is context.Canceled once Done is closed.
func (c *requestContext) Err() error {
	select {
	case <-c.ended:
		return context.Canceled
	default:
		return nil
	}
}
