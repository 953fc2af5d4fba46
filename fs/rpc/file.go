package rpc

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/wire"
)

// File is bulk that goes from the host's page cache to a connection without a copy.
type File interface {
	// SendTo is sendfile(2): it sends up to n bytes from off to a socket that does not block, and returns how many those
	// were; 0 without an error is the file's end.
	SendTo(socket int, off int64, n int) (int, error)
	Close() error
}

// fileBulk is a part of a file, with the crc32c that it had.
type fileBulk struct {
	f   File
	off int64
	n   int
	sum uint32
	// count is the server's count of such replies.
	count *atomic.Int64
}

func (b *fileBulk) release() {
	if b.f != nil {
		b.f.Close() //nolint:errcheck // It was only read.
		b.count.Add(-1)
	}
	*b = fileBulk{}
}

// fileRepliesMax bounds the replies from files that a server has under way. Each takes a thread while its pages wait for a stalled disk.
const fileRepliesMax = 32

// TakesFile reports whether ReplyFile can answer this call: its connection is a socket without TLS, and the server has few such replies under way.
func (c *Call) TakesFile() bool {
	return c.Conn != nil && c.Conn.l.poll.raw != nil && c.Conn.l.tls == nil && c.Conn.s.files.Load() < fileRepliesMax
}

// ReplyFile makes n bytes of a file from off on the reply's bulk, in place of ReplyBulk, and sum its crc32c. The call owns f and
// closes it when it was sent, in any case. Whoever changes these bytes before they have arrived makes the sum wrong: the client
// then asks again, with FlagResent, which is to be answered by ReplyBulk.
// Precondition: TakesFile, and 0 < n <= wire.BulkMax.
func (c *Call) ReplyFile(f File, off int64, n int, sum uint32) {
	c.file.release()
	c.file = fileBulk{f: f, off: off, n: n, sum: sum, count: &c.Conn.s.files}
	c.file.count.Add(1)
}

// hotBytes is how much bulk is read before it is summed: so much is still in the processor's own cache.
const hotBytes = 4 * wire.SumBlock

// readBulk fills Bulk, and notes its crc32c and those of its blocks and pages.
func (c *Call) readBulk(l *link) error {
	c.bulkSum = 0
	for b := range slices.Chunk(c.Bulk, hotBytes) {
		if _, err := l.read(b); err != nil {
			return err
		}
		for block := uint32(0); len(b) >= wire.SumPage; b = b[wire.SumPage:] {
			s := wire.Sum(b[:wire.SumPage])
			c.PageSums = append(c.PageSums, s)
			c.bulkSum, block = wire.JoinPage(c.bulkSum, s), wire.JoinPage(block, s)
			if len(c.PageSums)%(wire.SumBlock/wire.SumPage) == 0 {
				c.BulkSums, block = append(c.BulkSums, block), 0
			}
		}
		c.bulkSum = wire.SumMore(c.bulkSum, b)
	}
	return nil
}

// fileSender writes a frame whose bulk stands in a file.
type fileSender struct {
	try  func(fd uintptr) bool
	head []byte
	bulk fileBulk
	err  error
}

// sendFile is send for bulk that stands in a file.
func (l *link) sendFile(head []byte, bulk *fileBulk) {
	l.wmu.Lock()
	var err error
	if !l.mute {
		l.writes.Add(1)
		err = l.file.send(l.poll.raw, head, bulk)
		l.writes.Add(1)
	}
	l.wmu.Unlock()
	if err != nil {
		l.close(err)
	}
}

func (s *fileSender) send(raw syscall.RawConn, head []byte, bulk *fileBulk) error {
	s.head, s.bulk, s.err = head, *bulk, nil
	err := raw.Write(s.try)
	s.head, s.bulk = nil, fileBulk{}
	return errors.Join(err, s.err)
}

// attempt writes what the socket takes; false says that the goroutine is to park until it takes more.
func (s *fileSender) attempt(fd uintptr) bool {
	for len(s.head) > 0 || s.bulk.n > 0 {
		var n int
		var err error
		if len(s.head) > 0 {
			// The header alone would wake the client for nothing.
			n, err = unix.SendmsgN(int(fd), s.head, nil, nil, unix.MSG_MORE)
		} else if n, err = s.bulk.f.SendTo(int(fd), s.bulk.off, s.bulk.n); n == 0 && err == nil {
			err = io.ErrUnexpectedEOF // Somebody has cut the file; the client asks again on the next connection.
		}
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return false
		case err != nil:
			s.err = err
			return true
		case len(s.head) > 0:
			s.head = s.head[n:]
		default:
			s.bulk.off += int64(n)
			s.bulk.n -= n
		}
	}
	return true
}
