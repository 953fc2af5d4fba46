package fusefs

import (
	"iter"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/wakeup"
)

// This file lets one thread have the requests of several tasks at the servers, on a host with few processors. Such a request runs as a coroutine of the only
// reader. Where it would wait for its reply it parks, and the reader goes on with the kernel's next request, or with one whose reply has come. A request
// whose reply is late is dismissed: it goes on in a goroutine of its own, as if it had never parked. Parking gives 1.24 times the unlinks of 16 tasks
// (docs/design-client.md, "Scheduling").
//
// Invariant: no reader goes to sleep while requests are parked. They pass from one reader to the next with the turn, and the timer dismisses them
// when the kernel's requests stand still.

const (
	// parkedTime is how long a request stays parked while the reader has other work. Only one that is dismissed notices that its caller is killed.
	parkedTime = 5 * time.Millisecond
	// readsInRow is how many requests of the kernel are read before the parked ones may send and read. 32 was no faster.
	readsInRow = 8
	// parkBytes is the largest READ that parks: one TLS record. The one thread decrypts and copies the data of all parked READs.
	parkBytes = 16 << 10
	// readsBackoff is how many READs get a goroutine each after one that could have parked has blocked: for a disk of this host, or for a request slot.
	// Without it, short-circuit reads by 16 tasks were a fifth slower.
	readsBackoff = 256
)

func mayPark(h *fuse.InHeader) bool {
	const opcodes uint64 = 1<<kernelLookup | 1<<kernelGetattr | 1<<kernelCreate | 1<<kernelMknod | 1<<kernelMkdir | 1<<kernelOpen | 1<<kernelUnlink | 1<<kernelRmdir
	return opcodes>>h.Opcode&1 != 0 || h.Opcode == kernelRead && isSmallDirect((*fuse.ReadIn)(unsafe.Pointer(h)))
}

// isSmallDirect reports whether a READ has O_DIRECT and parkBytes at most. A READ that fills pages names no lock owner.
func isSmallDirect(in *fuse.ReadIn) bool {
	return in.Size <= parkBytes && in.Flags&syscall.O_DIRECT != 0 && in.ReadFlags&fuse.READ_LOCKOWNER != 0
}

// coroutine serves the requests that may park of one buffers. It belongs to who runs the request, and to turns.mu while that is parked.
type coroutine struct {
	// step runs the request until it parks, or has answered: then it returns nil.
	step func() (wakeup.Reply, bool)
	stop func()
	park wakeup.Park
	// parks says that the present request may. Written with turns.mu held.
	parks bool
	// isRead says that it is a READ. guarded by turns.mu
	isRead bool
	// awaited is what it is parked for, since when; nil while it is not.
	awaited wakeup.Reply
	since   time.Time
}

// end ends the coroutine, which has no request.
func (c *coroutine) end() {
	if c.stop != nil {
		c.stop()
	}
}

// resume runs the request in b until it parks or has answered.
func (s *server) resume(b *buffers) {
	if b.step == nil {
		b.step, b.stop = iter.Pull(func(yield func(wakeup.Reply) bool) {
			b.park = func(r wakeup.Reply) bool { return b.parks && yield(r) && b.parks }
			for more := true; more; more = yield(nil) {
				s.answer(b)
			}
		})
	}
	fresh := b.awaited == nil
	if b.awaited, _ = b.step(); fresh && b.awaited != nil {
		b.since = time.Now()
	}
}

// parking is the requests that are parked.
type parking struct {
	parked  []*buffers // the oldest first
	reads   int        // in a row
	polled  int        // the index that pollOlderLocked has checked last
	backoff int        // READs that are left of readsBackoff
}

// admitLocked reports whether a request that was just read is to keep its reader's turn, in order to park.
func (t *turns) admitLocked(h *fuse.InHeader) bool {
	if h.Opcode == kernelRead && t.backoff > 0 {
		t.backoff--
		return false
	}
	return t.most == 1 && !t.aloneLocked() && mayPark(h) && t.spinners.On()
}

// parkOf tells how the request with this channel for its interrupt can park; nil if it cannot.
func (t *turns) parkOf(cancel <-chan struct{}) wakeup.Park {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.parkerLocked(cancel); b != nil {
		return b.park
	}
	return nil
}

// parkerLocked finds the request with this channel for its interrupt, if it runs and can park.
func (t *turns) parkerLocked(cancel <-chan struct{}) *buffers {
	for _, r := range t.keepers {
		if r.b.cancel == cancel && r.b.parks {
			return r.b
		}
	}
	return nil
}

// parkLocked takes a request that has parked. sole says that its reader still has the only turn.
func (t *turns) parkLocked(b *buffers, sole bool) {
	if t.parked = append(t.parked, b); !sole || t.ended {
		t.dismissLocked(len(t.parked))
	}
}

// dismissLocked gives a goroutine each to the n oldest.
func (t *turns) dismissLocked(n int) {
	for _, b := range t.parked[:n] {
		b.parks = false
		t.workers.Go(func() {
			b.awaited, _ = b.step()
			t.mu.Lock()
			defer t.mu.Unlock()
			t.finishLocked(b)
		})
	}
	t.parked = slices.Delete(t.parked, 0, n)
}

// choose gives a reader a parked request to go on with, and reports true, or memory to read the kernel's next one into. It waits awake, if at all.
func (t *turns) choose(r *reader) bool {
	found := func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.b = t.findLocked(r)
		return r.b != nil
	}
	if !found() && !r.waiter.Spin(found) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.dismissLocked(len(t.parked))
		r.b = t.buffersLocked()
	}
	return r.b.awaited != nil
}

// pollOlderLocked reports whether the next of the requests before the newest is Due. They may wait on other connections than the newest. Each check
// is a system call, so they take turns. Precondition: two or more are parked.
func (t *turns) pollOlderLocked() bool {
	t.polled = (t.polled + 1) % (len(t.parked) - 1)
	return t.parked[t.polled].awaited.Due()
}

// findLocked is one look of choose; nil says that there is nothing to do yet.
func (t *turns) findLocked(r *reader) *buffers {
	i := slices.IndexFunc(t.parked, func(b *buffers) bool { return b.awaited.Here() })
	switch last := len(t.parked) - 1; {
	case i >= 0:
	case last < 0 && r.awake && !t.asks():
		return nil
	case last < 0:
		t.reads = 0
		return t.buffersLocked()
	case t.reads < readsInRow && t.asks():
		t.reads++
		return t.buffersLocked()
	case time.Since(t.parked[0].since) > parkedTime:
		t.dismissLocked(1)
		return t.findLocked(r)
	case t.parked[last].awaited.Due():
		i = last
	case last > 0 && t.pollOlderLocked():
		i = t.polled
	case t.reads == readsInRow:
		t.reads = 0
		return t.findLocked(r)
	default:
		t.reads = 0
		return nil
	}
	b := t.parked[i]
	t.parked = slices.Delete(t.parked, i, i+1)
	t.serveLocked(r, false)
	return b
}
