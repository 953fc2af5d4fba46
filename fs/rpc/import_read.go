package rpc

import (
	"errors"
	"os"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/handover"
)

// Each connection of an import has a reader goroutine. To wake a caller for every reply costs a thread switch: 40 µs to
// 35 µs per call of 4 KiB over TCP, and a fifth of the system time (BenchmarkCall/processes, two processes on two busy
// cores, where a bare echo takes 38 µs). So a caller that is alone reads its own reply: the reader has stepped back after
// the last one. Polling the socket for 5 to 50 µs before sleeping was measured beside it and lost on a busy machine.

const (
	// leadLimit is how long a caller may read, and how long nobody does before the reader comes back. It bounds what a
	// cancelled caller waits for.
	leadLimit = time.Millisecond
	// servingLimit is leadLimit where the server calls too: it bounds what such a call waits for, while nobody reads.
	servingLimit = 300 * time.Microsecond
	// servingTime is how long after a call of the server the reader stays, since more may come.
	servingTime = 20 * time.Millisecond
)

// leadBulkMax is the largest room for bulk with which a caller reads for itself: what arrives within one wake-up.
const leadBulkMax = 64 << 10

type roleHolder uint8

const (
	heldByReader roleHolder = iota
	heldByNobody            // the timer is running
	heldByCaller            // the timer is running
)

// role says who reads a connection of an import.
type role struct {
	l *link
	// back gets one token when the reader has the role again.
	back chan struct{}

	mu     sync.Mutex
	holder roleHolder     // guarded by mu
	timer  handover.Timer // its steps are the changes of holder; guarded by mu
	// waiting: the caller waits for a header, of which it has consumed nothing. guarded by mu
	waiting bool
	// kicked: a deadline in the past takes the caller out of that. guarded by mu
	kicked bool
}

func newRole(l *link, limit time.Duration) *role {
	r := &role{l: l, back: make(chan struct{}, 1)}
	r.timer.Init(&r.mu, limit, r.checkLocked)
	return r
}

// stepBack gives up the reader's role, and waits until it is back. asked reports whether a request is on its way: its caller may have come
// before the role was free, and relies on the reader.
func (r *role) stepBack(asked func() bool) {
	r.mu.Lock()
	r.holder = heldByNobody
	r.changedLocked()
	r.mu.Unlock()
	if asked() {
		r.summon()
	}
	select {
	case <-r.back:
		return
	case <-r.l.closed:
	}
	r.mu.Lock()
	free := r.holder == heldByNobody
	if free {
		r.holder = heldByReader
	}
	r.mu.Unlock()
	if !free { // with a caller, who gives it back, or given back in this moment
		<-r.back
	}
}

// changedLocked notes that the role has another holder than the reader.
func (r *role) changedLocked() {
	r.timer.Steps++
	r.timer.Arm()
}

// checkLocked is the timer's check: it brings the reader back if nobody has read for a period, or a caller has waited that long.
func (r *role) checkLocked(stalled bool) (again bool) {
	switch {
	case r.holder == heldByReader:
	case stalled && r.holder == heldByNobody:
		r.returnLocked()
	case stalled && r.waiting:
		r.kicked = true
		r.l.nc.SetReadDeadline(time.Unix(1, 0))
	default: // The role is in use, or a caller is in the middle of a frame.
		return true
	}
	return false
}

func (r *role) returnLocked() {
	r.holder = heldByReader
	r.back <- struct{}{}
}

// summon brings the reader back, because a caller is going to wait.
func (r *role) summon() {
	r.mu.Lock()
	if r.holder == heldByNobody {
		r.returnLocked()
	}
	r.mu.Unlock()
}

// take makes a caller the holder, if nobody is.
func (r *role) take() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holder != heldByNobody {
		return false
	}
	r.holder = heldByCaller
	r.changedLocked()
	return true
}

// release ends the caller's time. With free nobody reads for a while, else the reader does.
func (r *role) release(free bool) {
	r.mu.Lock()
	if free {
		r.holder = heldByNobody
		r.changedLocked()
	} else {
		r.returnLocked()
	}
	r.mu.Unlock()
}

// await waits, as a caller, until a header is there. It returns false when the reader is to go on instead.
func (r *role) await() (bool, error) {
	r.mu.Lock()
	r.waiting = true
	r.mu.Unlock()
	r.l.poll.brief = true
	err := r.l.fill(wire.HeaderSize)
	r.l.poll.brief = false
	r.mu.Lock()
	r.waiting = false
	if r.kicked {
		r.kicked = false
		r.l.nc.SetReadDeadline(time.Time{})
		if err == nil {
			r.changedLocked() // A header came in that moment. It may be another's, and this caller waits on.
		}
	}
	r.mu.Unlock()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return false, nil
	}
	return err == nil, err
}

// lead lets the caller of f, which it has just sent alone, read until its reply is there. It returns at once when another
// has the role, and early when it takes long; then the reader reads, and f.done tells.
func (i *Import) lead(l *link, f *flight) {
	if !l.role.take() {
		return
	}
	i.readWhile(l, func() bool { return len(f.done) == 0 })
}

// readWhile lets a caller that has taken the role read frames, and gives the role up: to the reader, if anybody relies on that.
func (i *Import) readWhile(l *link, more func() bool) {
	there, err := true, error(nil)
	for l.eager = true; there && err == nil && more(); {
		if there, err = l.role.await(); there {
			_, err = i.readFrame(l)
		}
	}
	if l.eager = false; err != nil {
		l.close(err) // The reader finds it closed, and ends it.
	}
	l.role.release(there && err == nil && l.buffered() == 0)
	if i.awaited(l) { // Who asked may have found the role taken.
		l.role.summon()
	}
}

// ExpectCall counts a caller that begins (1) or ends (-1) to wait for a call of the server. Meanwhile the connection is always read, so that the
// call does not wait for the timer that brings the reader back.
func (i *Import) ExpectCall(n int32) {
	i.expected.Add(n)
	if ls := i.full.Load(); ls != nil && n > 0 {
		ls.control.role.summon()
	}
}

// awaited reports whether somebody relies on the reader of a connection.
func (i *Import) awaited(l *link) bool { return i.expected.Load() > 0 || i.table.asked(l) }

// read is the reader of a connection.
func (i *Import) read(ls *links, l *link) {
	i.readFrames(l)
	i.endReading(ls, l)
}

// readFrames reads until the connection is closed.
func (i *Import) readFrames(l *link) {
	for !l.isClosed() { // what a caller met must end it here, wherever in a frame that was
		idle, err := i.readFrame(l)
		if err != nil {
			l.close(err)
		} else if idle && l.heard.Sub(l.called) > servingTime {
			l.role.stepBack(func() bool { return i.awaited(l) })
		}
	}
}

// endReading ends the flow of requests on all connections, and tells those in flight on l that they are lost.
func (i *Import) endReading(ls *links, l *link) {
	ls.once.Do(func() {
		i.heard.Store(ls.control.lastHeard.Load())
		i.unfill(ls)
		close(ls.ended)
	})
	i.table.drop(l)
	l.role.end()
}

// ponged takes what the answer to a ping tells.
func (i *Import) ponged(l *link, h *wire.Header) {
	if sent := l.pinged.Load(); sent != 0 {
		i.network.observe(l.heard, l.heard.Sub(time.Unix(0, sent)))
	}
	l.pinging.Store(false)
	if ls := i.full.Load(); ls != nil && ls.control == l {
		i.advance(h.LastCommitted)
	}
}

// end stops the timer when the reader has left. No caller leads any more: the reader had the role.
func (r *role) end() {
	r.mu.Lock()
	r.timer.Stop()
	r.mu.Unlock()
}

// readFrame takes one frame. Only who has the role calls it. idle says that it was a reply and that nothing else is on its
// way or in the buffer.
func (i *Import) readFrame(l *link) (idle bool, err error) {
	h := &l.frame
	if err := l.header(h); err != nil {
		return false, err
	}
	switch {
	case h.Flags&^wire.FlagLimited == wire.FlagReply|wire.FlagQueued:
		return false, i.takeNotice(l, h)
	case h.Flags&wire.FlagCallback != 0 && h.Flags&wire.FlagReply == 0:
		l.called = l.heard
		return false, i.calls.take(l, h)
	case h.Flags&wire.FlagReply != 0 && h.Flags&wire.FlagCallback == 0:
		last, err := i.table.receive(l, h)
		if h.Op == wire.OpPing {
			i.ponged(l, h)
		}
		return last && l.buffered() == 0, err
	}
	return false, errUnasked(h)
}
