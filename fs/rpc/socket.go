package rpc

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// socket is a TCP connection whose reads and writes keep their Go processor. None of them sleeps in the kernel, but one that moves bulk outlasts the 20 µs
// after which the runtime's monitor takes it for asleep and wakes another thread in its place. On busy cores these changes cost a stream 5 % of its rate.
// Deadlines, Close and errors are those of net.Conn.
type socket struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the call under way in one direction.
type transfer struct {
	// try reports false when the goroutine is to park. It is made once: a closure for each call would be allocated.
	try func(fd uintptr) bool

	mu  sync.Mutex
	b   []byte // guarded by mu
	n   int    // guarded by mu
	err error  // guarded by mu
}

// newSocket takes the results of a dial or an accept.
func newSocket(nc net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	s := &socket{TCPConn: nc.(*net.TCPConn)}
	if s.raw, err = s.SyscallConn(); err != nil {
		_ = nc.Close()
		return nil, err
	}
	s.in.try, s.out.try = s.in.read, s.out.write
	return s, nil
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	n, err := s.move(&s.in, "read", b, s.raw.Read)
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (s *socket) Write(b []byte) (int, error) { return s.move(&s.out, "write", b, s.raw.Write) }

func (s *socket) move(t *transfer, op string, b []byte, run func(func(fd uintptr) bool) error) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b, t.n, t.err = b, 0, nil
	err := run(t.try)
	t.b = nil
	if t.err != nil {
		return t.n, &net.OpError{Op: op, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: os.NewSyscallError(op, t.err)}
	}
	if e, ok := err.(*net.OpError); ok {
		e.Op = op // and not "raw-read"
	}
	return t.n, err
}

func (t *transfer) read(fd uintptr) (over bool) {
	t.n, over, t.err = atOnce(unix.SYS_READ, fd, t.b)
	return over
}

func (t *transfer) write(fd uintptr) (over bool) {
	for over = true; over && t.err == nil && t.n < len(t.b); {
		var n int
		n, over, t.err = atOnce(unix.SYS_WRITE, fd, t.b[t.n:])
		t.n += n
	}
	return over
}

// atOnce is read(2) or write(2) on a descriptor that does not block; done is false where it would have.
func atOnce(call, fd uintptr, b []byte) (n int, done bool, err error) {
	for {
		switch n, err = moveBytes(call, fd, b); err {
		case nil:
			return n, true, nil
		case unix.EINTR:
		case unix.EAGAIN:
			return 0, false, nil
		default:
			return 0, true, err
		}
	}
}
