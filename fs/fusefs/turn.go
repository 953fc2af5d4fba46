package fusefs

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/wakeup"
)

// This file decides which goroutines read the kernel's requests.
//
// To wake a thread costs more than most requests do. So few goroutines have a turn to read, and one that has read a request keeps its turn while it
// serves, and waits awake for the next. It hands the turn on before a request that takes long, and when the request begins to wait. For a task that
// works alone it does neither: nobody else is expected. A timer takes the turn from whoever has kept it for too long.
//
// Invariant: until the connection ends somebody reads, or the timer runs.

const (
	// turnsMax bounds the turns, of which there is one for two processors. All readers share one queue and its lock in the kernel.
	turnsMax = 8
	// readersMax is how many goroutines wait in read(2) while requests take long. Each keeps a Go processor until the scheduler takes it away.
	readersMax = 3
	// idleMax is how many goroutines wait for a turn, with the stacks that they have grown.
	idleMax = 32
	// aloneAfter is how many small requests in a row come from one thread until it counts as alone.
	aloneAfter = 16
	// aloneBytes is the largest READ or WRITE that is small.
	aloneBytes = 64 << 10
	// unreadTime is how long nobody may read, and twice that at most; in a long run of requests wakeup.Pace makes it longer.
	unreadTime = time.Millisecond
)

type turns struct {
	most int
	// start starts a goroutine that has a turn.
	start func()

	mu      sync.Mutex
	readers int        // guarded by mu: goroutines that wait for a request, or are about to
	keepers []*buffers // guarded by mu: those that serve and have kept their turn
	idle    []*buffers // guarded by mu: last in, first out
	// serving finds frequent requests by their numbers. guarded by mu
	serving map[uint64]*buffers
	// thread has sent the last request; run grows while that stays so. guarded by mu
	thread uint32
	run    int
	// taken counts requests, seen is that when the timer was set. It is not set for each request: that wakes a thread too. guarded by mu
	taken, seen uint64
	timer       *time.Timer // guarded by mu
	pace        wakeup.Pace // guarded by mu
	armed       bool        // guarded by mu
	ended       bool        // guarded by mu: the connection has
}

func (t *turns) init(start func()) {
	t.most, t.start, t.serving = min(max(runtime.NumCPU()/2, 1), turnsMax), start, map[uint64]*buffers{}
}

// begin gives the first turn.
func (t *turns) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.fillLocked()
}

func (t *turns) aloneLocked() bool { return t.run >= aloneAfter }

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
	t.start()
}

// isQuick reports whether a request computes little, and tells when it waits: see waits. A READ may wait for a disk of this host without telling.
func isQuick(h *fuse.InHeader) bool {
	return isFrequent(h) && h.Opcode != kernelRead && (h.Opcode != kernelWrite || sizeOfIO(h) <= aloneBytes) || isForget(h)
}

// took notes that a reader begins to serve the request in b, and sees to it that the next one will be read. pending tells whether that is there.
func (t *turns) took(b *buffers, pending func() bool) {
	h := b.header()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.readers--
	t.taken++
	b.waiter.Of.Served(t.taken)
	if b.unique = h.Unique; isFrequent(h) {
		t.serving[h.Unique] = b
	}
	switch {
	case (h.Opcode == kernelRead || h.Opcode == kernelWrite) && (sizeOfIO(h) > aloneBytes || t.aloneLocked() && pending()):
		t.run = 0 // One task has several under way: by read-ahead, or asynchronous I/O.
	case h.Pid == 0: // what the kernel sends by itself, such as RELEASE
	case h.Pid == t.thread:
		t.run = min(t.run+1, 3*aloneAfter)
	default: // A task may move to another thread, or make way for the next one, without being less alone.
		t.thread, t.run = h.Pid, max(t.run-aloneAfter, 0)
	}
	if b.long = !t.aloneLocked() && !isQuick(h); !b.long {
		t.keepers = append(t.keepers, b)
	}
	if t.fillLocked(); t.readers == 0 && !t.armed {
		t.armLocked()
	}
}

// waits tells that the request with this channel for its interrupt is going to wait. Any goroutine may call it.
func (t *turns) waits(cancel <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.aloneLocked() && t.dropLocked(cancel) {
		t.fillLocked()
	}
}

// dropLocked takes the turn from a request, and reports whether that had kept one.
func (t *turns) dropLocked(cancel <-chan struct{}) bool {
	n := len(t.keepers)
	t.keepers = slices.DeleteFunc(t.keepers, func(b *buffers) bool { return b.cancel == cancel })
	return len(t.keepers) < n
}

// next waits until a goroutine that has answered has a turn; without more it is to end. awake says that the next request is likely to come at once.
func (t *turns) next(b *buffers) (more, awake bool) {
	t.mu.Lock()
	delete(t.serving, b.unique)
	kept := t.dropLocked(b.cancel)
	if b.interrupted {
		b.cancel, b.interrupted = make(chan struct{}), false
	}
	switch {
	case t.freeLocked() || b.long && !t.ended && t.readers < readersMax:
		more, awake = true, kept && t.readers == 0 && (t.aloneLocked() || len(t.serving) == 0)
		t.readers++
	case !t.ended && len(t.idle) < idleMax:
		t.idle = append(t.idle, b)
		t.mu.Unlock()
		return <-b.turn, false
	}
	t.mu.Unlock()
	return more, awake
}

func (t *turns) armLocked() {
	wait := t.pace.Next(unreadTime, t.taken-t.seen)
	t.armed, t.seen = true, t.taken
	if t.timer == nil {
		t.timer = time.AfterFunc(wait, t.look)
		return
	}
	t.timer.Reset(wait)
}

// look is what the timer does.
func (t *turns) look() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.armed = false
	switch {
	case t.seen != t.taken:
		t.armLocked()
	case t.readers == 0:
		t.run, t.keepers = 0, t.keepers[:0]
		t.fillLocked()
	}
}

// end notes that a reader has found the connection ended, and reports whether it is the first.
func (t *turns) end() (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range t.idle {
		b.turn <- false
	}
	first, t.ended, t.idle = !t.ended, true, nil
	return first
}
