package rpc

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/wire"
)

// This file keeps a wait at the server from being taken for a fault. While requests of a bulk connection wait for memory or for their turn at the
// disk, the server sends queue notices (wire.FlagQueued) there, and does not hold the time against the client.

// noticeEvery is below the shortest frame_timeout.
const noticeEvery = 500 * time.Millisecond

// waitKind says where a request waits.
type waitKind int

const (
	waitUnread  waitKind = iota // for memory, and the whole connection with it
	waitQueued                  // for its turn at the disk
	waitLimited                 // for a rate limit
	waitKinds
)

// connWaits follows the waits of one connection.
type connWaits struct {
	// unreadAt is the end of the last period in which a request has waited unread, in nanoseconds of the wall clock.
	unreadAt atomic.Int64

	mu    sync.Mutex
	count [waitKinds]int  // guarded by mu
	seen  [waitKinds]bool // in this period; guarded by mu
	timer *time.Timer     // ends the period; guarded by mu
	armed bool            // guarded by mu
}

// beginWait notes that a request begins to wait; endWait must follow. Precondition: the connection has a share.
func (cn *Conn) beginWait(kind waitKind) {
	w := &cn.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count[kind]++
	w.seen[kind] = true
	if w.timer == nil {
		w.timer = time.AfterFunc(noticeEvery, cn.notice)
	} else if !w.armed {
		w.timer.Reset(noticeEvery)
	}
	w.armed = true
}

func (cn *Conn) endWait(kind waitKind) {
	w := &cn.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count[kind]--
}

// endPeriod returns the waits that the period has seen, and begins another if some go on.
func (w *connWaits) endPeriod() (seen [waitKinds]bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen = w.seen
	w.armed = false
	for kind, n := range w.count {
		w.seen[kind] = n > 0
		w.armed = w.armed || n > 0
	}
	if w.armed {
		w.timer.Reset(noticeEvery)
	}
	return seen
}

// notice runs at the end of each period in which a request has waited. A wait for the node's memory is not excused while no request works: the node
// may be waiting for itself, and only the end of the connection resolves that.
func (cn *Conn) notice() {
	w := &cn.waits
	seen := w.endPeriod()
	if cn.l.isClosed() || (!seen[waitQueued] && !seen[waitLimited] && !cn.s.isWorking()) {
		return
	}
	if seen[waitUnread] {
		w.unreadAt.Store(time.Now().UnixNano())
	}
	cn.sendNotice(seen[waitLimited], 0)
}

// sendNotice sends a queue notice, unless another frame is being written. xid is 0 for a notice about the whole connection.
func (cn *Conn) sendNotice(limited bool, xid wire.XID) (sent bool) {
	var frame [wire.HeaderSize]byte
	h := wire.Header{Flags: wire.FlagReply | wire.FlagQueued, Op: wire.OpPing, XID: xid}
	if cn.share != nil {
		h.Transno = wire.Transno(cn.share.served.Load())
	}
	if limited {
		h.Flags |= wire.FlagLimited
	}
	h.Put(frame[:], nil)
	// A reply that is being written is a sign of life too. An error closes the link.
	sent, _ = cn.l.trySend(frame[:], time.Duration(cn.s.bounds.frameTimeout.Load()))
	return sent
}

// ReachDisk says that the request has its locks and its quota, and waits for nothing but the disk until the next env.Env.WillWait.
func (c *Call) ReachDisk() {
	c.memory.atDisk = c.memory.share != nil
	c.memory.setPaused(false)
}

// BeginQueue says that the request begins to wait for its turn at the disk. EndQueue must follow.
func (c *Call) BeginQueue() {
	if c.worker != nil {
		c.Conn.letGo(c.worker)
	}
	if c.memory.share != nil {
		c.Conn.beginWait(waitQueued)
	}
}

// EndQueue ends what BeginQueue began.
func (c *Call) EndQueue() {
	if c.memory.share != nil {
		c.Conn.endWait(waitQueued)
	}
}

// takeNotice reads the rest of a queue notice at the client.
func (i *Import) takeNotice(l *link, h *wire.Header) error {
	if h.BodyLen != 0 || h.BulkLen != 0 {
		return errUnasked(h)
	}
	if err := wire.Verify(l.head[:], nil); err != nil {
		return err
	}
	l.frameDone()
	l.noticed.Store(l.heard.UnixNano())
	i.progress.Store(uint64(h.Transno))
	if h.Flags&wire.FlagLimited != 0 {
		i.limitNotices.Add(1)
		i.table.noteLimited(h.XID)
	}
	return nil
}

// QueueProgress changes while requests of this import wait at the target and its disk serves others, or they wait for a rate limit.
// It does not wait.
func (i *Import) QueueProgress() uint64 { return i.progress.Load() + i.limitNotices.Load() }
