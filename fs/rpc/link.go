package rpc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/fs/wire"
)

const (
	// readBufferSize lets one read take many small frames. Bulk beyond what is buffered goes around it.
	readBufferSize = 64 << 10
	// copyBulkMax is the largest bulk that is copied behind its body to leave with one write; larger bulk goes out by
	// writev without a copy.
	copyBulkMax = 16 << 10
	// keepBodySize is the largest body buffer that stays with its flight or call for the next one.
	keepBodySize = 16 << 10
)

// link is one connection as both halves see it: frames in, frames out.
type link struct {
	nc net.Conn
	// tls is nc, if that is of the TLS transport.
	tls *tlsConn

	// lastHeard is when the last frame began to arrive, in nanoseconds of the wall clock.
	lastHeard atomic.Int64
	// vouched is when the newest request that the peer has answered was sent, or earlier; at first, when the connection was made. In
	// nanoseconds of the wall clock.
	vouched atomic.Int64
	// frameStart is when a frame of which only a part is there began to arrive, 0 for none.
	frameStart atomic.Int64
	// noticed is when the last queue notice arrived, in nanoseconds of the wall clock.
	noticed atomic.Int64
	// writes is odd while a write runs; it grows at both its ends.
	writes atomic.Uint64

	// pinging: a ping is on its way, since pinged, in nanoseconds of the wall clock.
	pinging atomic.Bool
	pinged  atomic.Int64

	closeOnce sync.Once
	cause     error         // why it was closed; written before closed is
	closed    chan struct{} // closed when the link is

	// Of the goroutine that calls stuck: the write that it saw last, and when first.
	seenWrite uint64
	seenAt    time.Time

	// role says who reads; nil at the server.
	role *role

	// Of the goroutine that has the reading role:
	frame wire.Header
	heard time.Time // when the frame began to arrive
	// called is when the last call of the server did; zero at the server.
	called time.Time
	rbuf   []byte
	r, w   int                   // rbuf[r:w] is buffered
	head   [wire.HeaderSize]byte // the header as it came
	// eager says that a frame is expected soon, and nobody else waits for one here.
	eager bool
	poll  poller

	// instance is the target's, on a client's connection.
	instance uint64

	// dead, outstanding, tended and idle are guarded by the mu of the table that sends on this link.
	dead        bool
	outstanding int
	tended      int // of the outstanding ones
	idle        idleClock

	// unflushed says that frames are gathered, and nobody has set out to send them.
	unflushed atomic.Bool

	wmu      sync.Mutex
	gathered []byte      // whole frames; guarded by wmu
	mute     bool        // nothing is written any more, as if the network lost it; guarded by wmu
	wbuf     []byte      // guarded by wmu
	vec      [][]byte    // guarded by wmu
	bufs     net.Buffers // guarded by wmu
	file     fileSender  // guarded by wmu
}

func newLink(nc net.Conn, spinners *wakeup.Spinners) *link {
	l := &link{nc: nc, closed: make(chan struct{})}
	l.lastHeard.Store(time.Now().UnixNano())
	l.vouched.Store(l.lastHeard.Load())
	if l.tls, _ = nc.(*tlsConn); l.tls != nil {
		nc = l.tls.Conn
	}
	l.poll.init(nc)
	l.poll.waiter.Of = spinners
	l.file.try = l.file.attempt
	return l
}

// close ends the connection; readers and writers get an error. The first cause stays.
func (l *link) close(cause error) {
	l.closeOnce.Do(func() {
		l.cause = cause
		close(l.closed)
		l.nc.Close()
	})
}

func (l *link) isClosed() bool {
	select {
	case <-l.closed:
		return true
	default:
		return false
	}
}

// err is why the link ended: what close was told, else what the connection said.
func (l *link) err(read error) error {
	if l.isClosed() && l.cause != nil {
		return l.cause
	}
	return read
}

// fill makes at least n bytes buffered. Precondition: n <= readBufferSize.
func (l *link) fill(n int) error {
	if l.w-l.r >= n {
		return nil
	}
	if l.rbuf == nil { // Not before: a connection that is refused at once, or in its handshake, needs none.
		l.rbuf = make([]byte, readBufferSize)
	}
	if l.r == l.w {
		l.r, l.w = 0, 0
	} else if l.r+n > len(l.rbuf) {
		l.w = copy(l.rbuf, l.rbuf[l.r:l.w])
		l.r = 0
	}
	for l.w-l.r < n {
		k, err := l.readSome(l.rbuf[l.w:])
		if k == 0 && err != nil {
			if errors.Is(err, io.EOF) && l.w > l.r {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
		if l.w == l.r && k < n {
			l.frameStart.Store(time.Now().UnixNano())
		}
		l.w += k
	}
	return nil
}

// peek returns the next n bytes without consuming them, valid until the next read. Precondition: n <= readBufferSize.
func (l *link) peek(n int) ([]byte, error) {
	if err := l.fill(n); err != nil {
		return nil, noEOF(err)
	}
	return l.rbuf[l.r : l.r+n], nil
}

// readSome is the connection's Read.
func (l *link) readSome(b []byte) (int, error) {
	if l.eager && l.poll.raw != nil {
		if l.tls != nil {
			return l.tls.readSome(b, &l.poll)
		}
		return l.poll.read(b)
	}
	l.poll.unmute()
	if l.tls != nil {
		return l.tls.readSome(b, nil)
	}
	return l.nc.Read(b)
}

// buffered is how many bytes came with the last read and are not consumed yet.
func (l *link) buffered() int { return l.w - l.r }

// header waits for a frame and parses its header.
func (l *link) header(h *wire.Header) error {
	if err := l.fill(wire.HeaderSize); err != nil {
		return err
	}
	l.heard = time.Now()
	l.lastHeard.Store(l.heard.UnixNano())
	l.r += copy(l.head[:], l.rbuf[l.r:])
	if err := h.Parse(l.head[:]); err != nil {
		return err
	}
	if need := int(h.BodyLen + h.BulkLen); need > l.buffered() {
		l.frameStart.Store(l.lastHeard.Load())
	}
	return nil
}

// frameDone notes that the frame whose header was read is consumed.
func (l *link) frameDone() {
	if l.frameStart.Load() != 0 {
		l.frameStart.Store(0)
	}
}

// body reads the body that h announces into *buf, which grows as needed, and checks the frame's checksum.
func (l *link) body(buf *[]byte, h *wire.Header) ([]byte, error) {
	n := int(h.BodyLen)
	if cap(*buf) < n {
		*buf = make([]byte, n, max(n, 512))
	}
	b := (*buf)[:n]
	if _, err := l.read(b); err != nil {
		return nil, err
	}
	return b, wire.Verify(l.head[:], b)
}

// read fills b, from the buffer first; what is large comes straight from the connection. It returns how much of b was
// filled before an error.
func (l *link) read(b []byte) (int, error) {
	n := copy(b, l.rbuf[l.r:l.w])
	l.r += n
	for n < len(b) {
		if len(b)-n < copyBulkMax {
			if err := l.fill(len(b) - n); err != nil {
				return n, noEOF(err)
			}
			k := copy(b[n:], l.rbuf[l.r:l.w])
			l.r += k
			n += k
			continue
		}
		l.poll.unmute()
		k, err := l.nc.Read(b[n:])
		l.lastHeard.Store(time.Now().UnixNano())
		n += k
		if err != nil && n < len(b) {
			return n, noEOF(err)
		}
	}
	return n, nil
}

// discard reads n bytes and forgets them.
func (l *link) discard(n int) error {
	for n > 0 {
		if l.r == l.w {
			if err := l.fill(1); err != nil {
				return noEOF(err)
			}
		}
		k := min(n, l.w-l.r)
		l.r += k
		n -= k
	}
	return nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// send writes a frame: head is header and body, bulk follows it. It waits for other writers and for the connection. After
// an error the link is closed, because a part of the frame may have left.
func (l *link) send(head []byte, bulk [][]byte, bulkLen int) error {
	l.wmu.Lock()
	err := l.sendLocked(head, bulk, bulkLen)
	l.wmu.Unlock()
	if err != nil {
		l.close(err)
	}
	return err
}

func (l *link) sendLocked(head []byte, bulk [][]byte, bulkLen int) error {
	if n := len(l.gathered); n > 0 {
		l.unflushed.Store(false)
		if l.gathered = l.gathered[:0]; n+len(head) <= gatherBytes {
			head = append(l.gathered[:n], head...)
			l.gathered = head[:0]
		} else if err := l.sendLocked(l.gathered[:n], nil, 0); err != nil {
			return err
		}
	}
	if l.mute || len(head) == 0 {
		return nil
	}
	l.writes.Add(1)
	var err error
	switch {
	case l.tls != nil && len(head)+bulkLen > copyBulkMax: // more than one record
		err = l.tls.writeAll(head, bulk)
	case bulkLen == 0:
		_, err = l.nc.Write(head)
	case bulkLen <= copyBulkMax:
		l.wbuf = append(l.wbuf[:0], head...)
		for _, b := range bulk {
			l.wbuf = append(l.wbuf, b...)
		}
		_, err = l.nc.Write(l.wbuf)
		if cap(l.wbuf) > copyBulkMax+keepBodySize {
			l.wbuf = nil
		}
	default:
		l.vec = append(append(l.vec[:0], head), bulk...)
		l.bufs = l.vec
		_, err = l.bufs.WriteTo(l.nc)
		clear(l.vec[:cap(l.vec)])
	}
	l.writes.Add(1)
	return err
}

// trySend writes a frame without bulk if nobody else writes now; the write gets at most d.
func (l *link) trySend(head []byte, d time.Duration) (bool, error) {
	if !l.wmu.TryLock() {
		return false, nil
	}
	err := l.nc.SetWriteDeadline(time.Now().Add(d))
	if err == nil {
		err = l.sendLocked(head, nil, 0)
	}
	if err == nil {
		err = l.nc.SetWriteDeadline(time.Time{})
	}
	l.wmu.Unlock()
	if err != nil {
		l.close(err)
	}
	return true, err
}

// stuck reports whether a write or a frame that began has made no end for longer than d. One goroutine calls it, again and
// again; a write counts from when it was first seen, so that writing needs no clock. A write also counts from the last queue notice, and a frame from
// unread, which is when this side has last left the connection unread.
func (l *link) stuck(now, unread time.Time, d time.Duration) error {
	if w := l.writes.Load(); w%2 == 1 && w == l.seenWrite {
		if now.Sub(l.seenAt) > d && now.Sub(time.Unix(0, l.noticed.Load())) > d {
			return fmt.Errorf("%w: it has not taken a frame within %v", errSlow, d)
		}
	} else {
		l.seenWrite, l.seenAt = w, now
	}
	if t := l.frameStart.Load(); t != 0 && now.Sub(time.Unix(0, t)) > d && now.Sub(unread) > d {
		return fmt.Errorf("%w: it has not finished a frame within %v", errSlow, d)
	}
	return nil
}

// bulkSize adds up the pieces of bulk.
func bulkSize(bulk [][]byte) (n int) {
	for _, b := range bulk {
		n += len(b)
	}
	return n
}

// encodeBody puts room for a header and the encoded m into *buf, which grows as needed. A nil m is an empty body.
func encodeBody(buf *[]byte, m Message) error {
	n := 0
	if m != nil {
		n = m.SizeVT()
	}
	if n > wire.BodyMax {
		return status.Errorf(status.TooBig, "rpc: a body of %d bytes, at most %d", n, wire.BodyMax)
	}
	total := wire.HeaderSize + n
	if cap(*buf) < total {
		*buf = make([]byte, total, max(total, 512))
	}
	*buf = (*buf)[:total]
	if n == 0 {
		return nil
	}
	k, err := m.MarshalToSizedBufferVT(*buf)
	if err == nil && k != n {
		err = status.Errorf(status.Invalid, "rpc: %T takes %d bytes and said %d", m, k, n)
	}
	return err
}

// shrink forgets a buffer that is too large to keep.
func shrink(buf *[]byte) {
	if cap(*buf) > keepBodySize {
		*buf = nil
	}
}
