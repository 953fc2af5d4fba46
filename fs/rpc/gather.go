package rpc

import (
	"runtime"
	"time"

	"github.com/strakefs/strake/fs/wire"
)

// This file lets small frames travel together: a write(2) on a socket, and the thread that it wakes, cost as much as a small request itself.
//
// Invariant: frames leave in the order in which they were given to the link, gathered or not.

const (
	// gatherBytes bounds what is gathered: one record of TLS.
	gatherBytes = 16 << 10
	// rowReplies is how many replies leave together: half of what a client has in flight by default, so that it works while the server does.
	rowReplies = 8
	// rowLimit bounds the period of the timer that takes the role from a stalled worker, while other requests wait behind it.
	rowLimit = 2 * time.Millisecond
	// rowTime is what the requests of a row may take on average. Slower ones are likely to wait for a disk, and get a worker each.
	rowTime = 100 * time.Microsecond
)

// gather keeps a frame without bulk until the next send or flush.
func (l *link) gather(frame []byte) {
	l.wmu.Lock()
	if len(l.gathered)+len(frame) > gatherBytes {
		l.wmu.Unlock()
		l.send(frame, nil, 0)
		return
	}
	defer l.wmu.Unlock()
	l.gathered = append(l.gathered, frame...)
	l.unflushed.Store(true)
}

// flush sends what is gathered. An error ends the link.
func (l *link) flush() {
	if l.unflushed.Load() {
		l.send(nil, nil, 0)
	}
}

// sendWithOthers sends a frame without bulk together with those of goroutines that can run now.
func (l *link) sendWithOthers(frame []byte) {
	l.gather(frame)
	runtime.Gosched()
	l.flush()
}

// requestBuffered reports whether a whole request that may be part of a row is next in the buffer.
func (l *link) requestBuffered() bool {
	var h wire.Header
	return l.buffered() >= wire.HeaderSize && h.Parse(l.rbuf[l.r:][:wire.HeaderSize]) == nil && h.Flags&(wire.FlagReply|wire.FlagCallback) == 0 &&
		h.Op != wire.OpReplay && h.BulkLen == 0 && l.buffered() >= wire.HeaderSize+int(h.BodyLen)
}

// row is the requests that have arrived together on a control connection. One worker serves them in turn, for as long as they are quick.
type row struct {
	began  time.Time
	length int
	slow   bool
}

// step takes a request that is read at now and has another one behind it. It reports whether one worker is to serve both, and whether the reply
// may wait for the next one.
func (r *row) step(now time.Time) (goOn, gather bool) {
	if r.length++; r.length == 1 {
		r.began = now
	}
	r.slow = r.slow || now.Sub(r.began) > time.Duration(r.length+1)*rowTime
	return !r.slow, !r.slow && r.length%rowReplies != 0
}
