package fusefs

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file decides which goroutines read the kernel's requests.
//
// To wake a thread costs more than most requests do. So few goroutines have a turn to read, and one that has read a request keeps its turn while it
// serves, and waits awake for the next. It hands the turn on before a request that takes long, and when the request begins to wait (but see park.go).
// For a task that
// works alone it does neither: nobody else is expected. A timer takes the turn from whoever has kept it for too long.
//
// Invariant: until the connection ends somebody reads, or the timer runs.

const (
	// turnsMax bounds the turns, of which there is one for four processors. All readers share one queue and its lock in the kernel.
	turnsMax = 8
	// readersMax is how many goroutines wait in read(2) while requests take long. Each keeps a Go processor until the scheduler takes it away.
	readersMax = 3
	// idleMax is how many goroutines wait for a turn, and coroutines for a request, with the stacks that they have grown.
	idleMax = 32
	// aloneAfter is how many small requests in a row come from one thread until it counts as alone.
	aloneAfter = 16
	// aloneBytes is the largest READ or WRITE that is small.
	aloneBytes = 64 << 10
	// unreadTime is how long nobody may read, and twice that at most; in a long run of requests wakeup.Pace makes it longer.
	unreadTime = time.Millisecond
)

// reader is a goroutine that reads and serves when it has a turn.
type reader struct {
	// b is the request that it serves, or the memory for the next one. Written with turns.mu held.
	b *buffers
	// turn gets true when it is idle and is to read again, false when it is to end.
	turn chan bool
	// long says that it has handed its turn on before the request; awake that the next request is likely to come at once.
	long, awake bool
	waiter      wakeup.Waiter
	// began is turns.timer.Steps when it began to serve. guarded by turns.mu
	began uint64
}

type turns struct {
	most int
	// life is the life of a reader that has a turn. asks reports whether the kernel has a request; it does not wait.
	life     func(*reader)
	asks     func() bool
	spinners *wakeup.Spinners
	// cache knows the internal requests, which are quick too; it may be nil.
	cache   *coherence.Cache
	workers sync.WaitGroup

	mu      sync.Mutex
	readers int        // guarded by mu: those that wait for a request, or are about to
	keepers []*reader  // guarded by mu: those that serve and have kept their turn
	idle    []*reader  // guarded by mu: last in, first out
	free    []*buffers // guarded by mu
	parking            // guarded by mu
	// serving finds frequent requests by their numbers. guarded by mu
	serving map[uint64]*buffers
	// thread has sent the last request; run grows while that stays so. guarded by mu
	thread uint32
	run    int
	timer  handover.Timer // its steps are the requests read; guarded by mu
	ended  bool           // guarded by mu: the connection has
}

func (t *turns) init(life func(*reader), asks func() bool, spinners *wakeup.Spinners) {
	t.life, t.asks, t.spinners = life, asks, spinners
	t.most, t.serving = min(max(processors()/4, 1), turnsMax), map[uint64]*buffers{}
	t.timer.Init(&t.mu, unreadTime, t.checkLocked)
}

// processors is the CPU count that sizes the set of readers. STRAKE_TEST_FUSE_CPUS overrides it, so that tests on a small host reach the
// several concurrent readers that hosts with 8 processors or more run.
func processors() int {
	if n, err := strconv.Atoi(os.Getenv("STRAKE_TEST_FUSE_CPUS")); err == nil {
		return n
	}
	return runtime.NumCPU()
}

// begin gives the first turn.
func (t *turns) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fillLocked()
}

func (t *turns) aloneLocked() bool { return t.run >= aloneAfter && len(t.parked) == 0 }

// freeLocked reports whether there is a turn that nobody has.
func (t *turns) freeLocked() bool {
	given := t.readers + len(t.keepers)
	return !t.ended && (given == 0 || given < t.most && !t.aloneLocked())
}

// fillLocked gives a free turn away if nobody reads.
func (t *turns) fillLocked() {
	if t.readers > 0 || !t.freeLocked() {
		return
	}
	t.readers++
	if n := len(t.idle) - 1; n >= 0 {
		t.idle[n].turn <- true
		t.idle = t.idle[:n]
		return
	}
	r := &reader{turn: make(chan bool, 1), waiter: wakeup.Waiter{Of: t.spinners}}
	t.workers.Go(func() { t.life(r) })
}

// isQuick reports whether a request computes little, and tells when it waits: see waits. A READ nearly always waits.
func isQuick(h *fuse.InHeader) bool {
	return isFrequent(h) && h.Opcode != kernelRead && (h.Opcode != kernelWrite || sizeOfIO(h) <= aloneBytes) || isForget(h) ||
		h.Opcode == kernelReleasedir
}

// took notes that a reader begins to serve its request, and sees to it that the next one will be read. It reports whether the request may park.
func (t *turns) took(r *reader) (parks bool) {
	b, h := r.b, r.b.header()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Steps++
	t.spinners.Served(t.timer.Steps)
	if b.unique = h.Unique; isFrequent(h) {
		t.serving[h.Unique] = b
	}
	switch {
	case (h.Opcode == kernelRead || h.Opcode == kernelWrite) && (sizeOfIO(h) > aloneBytes || t.aloneLocked() && t.asks()):
		t.run = 0 // One task has several under way: by read-ahead, or asynchronous I/O.
	case h.Pid == 0: // what the kernel sends by itself, such as RELEASE
	case h.Pid == t.thread:
		t.run = min(t.run+1, 3*aloneAfter)
	default: // A task may move to another thread, or make way for the next one, without being less alone.
		t.thread, t.run = h.Pid, max(t.run-aloneAfter, 0)
	}
	parks = t.admitLocked(h)
	t.serveLocked(r, !parks && !t.aloneLocked() && !isQuick(h) && (t.cache == nil || !t.cache.IsInternal(h)))
	b.parks, b.isRead = parks && t.readers == 0, h.Opcode == kernelRead
	return b.parks
}

// serveLocked notes that a reader serves, with its turn unless that takes long.
func (t *turns) serveLocked(r *reader, long bool) {
	t.readers--
	if r.long, r.began = long, t.timer.Steps; !long {
		t.keepers = append(t.keepers, r)
	}
	if t.fillLocked(); t.readers == 0 {
		t.timer.Arm()
	}
}

// waits tells that the request with this channel for its interrupt is going to wait. Any goroutine may call it.
func (t *turns) waits(cancel <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.parkerLocked(cancel); b != nil && b.isRead {
		t.backoff = readsBackoff
	}
	if !t.aloneLocked() && t.dropLocked(cancel) {
		t.fillLocked()
	}
}

// leave lets another goroutine read /dev/fuse before this request blocks, even if only one task is active.
func (t *turns) leave(cancel <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.dropLocked(cancel) {
		t.fillLocked()
	}
}

// dropLocked takes the turn from a request, and reports whether that had kept one.
func (t *turns) dropLocked(cancel <-chan struct{}) bool {
	n := len(t.keepers)
	t.keepers = slices.DeleteFunc(t.keepers, func(r *reader) bool { return r.b.cancel == cancel })
	return len(t.keepers) < n
}

// next takes the request from a reader, answered or parked, and waits until the reader has a turn. False says that it is to end.
func (t *turns) next(r *reader) bool {
	t.mu.Lock()
	kept := t.dropLocked(r.b.cancel)
	if r.b.awaited != nil {
		t.parkLocked(r.b, kept && t.readers == 0)
	} else {
		t.finishLocked(r.b)
	}
	r.b = nil
	more := t.freeLocked() || !t.ended && (kept && t.readers == 0 || r.long && t.readers < readersMax && len(t.parked) == 0)
	r.awake = more && kept && t.readers == 0 && (t.aloneLocked() || len(t.serving) == 0)
	idles := !more && !t.ended && len(t.idle) < idleMax
	if more {
		t.readers++
	} else if idles {
		t.idle = append(t.idle, r)
	}
	t.mu.Unlock()
	return more || idles && <-r.turn
}

// buffersLocked gives memory for a request.
func (t *turns) buffersLocked() (b *buffers) {
	n := len(t.free) - 1
	if n < 0 {
		return newBuffers()
	}
	b, t.free = t.free[n], t.free[:n]
	return b
}

// finishLocked takes that of an answered one back.
func (t *turns) finishLocked(b *buffers) {
	delete(t.serving, b.unique)
	if b.interrupted || t.ended || len(t.free) == idleMax {
		b.end()
		return
	}
	t.free = append(t.free, b)
}

// checkLocked is the timer's check: it takes the turn from each reader that has served one request for a whole period.
func (t *turns) checkLocked(stalled bool) (again bool) {
	if !stalled {
		t.keepers = slices.DeleteFunc(t.keepers, func(r *reader) bool { return r.began <= t.timer.Checked })
	} else if t.dismissLocked(len(t.parked)); t.readers == 0 {
		t.run, t.keepers = 0, t.keepers[:0]
	}
	t.fillLocked()
	return !stalled
}

// end notes that a reader has found the connection ended, and reports whether it is the first.
func (t *turns) end(r *reader) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, idle := range t.idle {
		idle.turn <- false
	}
	for _, b := range append(t.free, r.b) {
		b.end()
	}
	t.dismissLocked(len(t.parked))
	first, t.ended, t.idle, t.free = !t.ended, true, nil, nil
	return first
}
