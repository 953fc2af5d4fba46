package fusefs

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/wakeup"
	"golang.org/x/sys/unix"
)

// This file reads the kernel's requests and writes the answers.
//
// While several tasks use the mount, a few goroutines sleep in read(2), and the last one to wake starts another. But most of what a request of one task
// that works alone costs is to wake that reader. Then a single goroutine reads and serves, and waits awake for the next request; when it serves for long,
// a timer starts another reader.

const (
	// readersMax is how many goroutines wait in read(2). Each keeps a Go processor until the scheduler takes it away.
	readersMax = 3
	// aloneAfter is how many small requests in a row come from one thread until it counts as alone.
	aloneAfter = 16
	// aloneBytes is the largest READ or WRITE that is small.
	aloneBytes = 64 << 10
	// unreadTime is how long nobody may read, and twice that at most; in a long run of requests wakeup.Pace makes it longer.
	unreadTime = time.Millisecond
	// largeBytes holds any request or answer with its headers, smallBytes most: thousands of these may wait for a server that is away.
	largeBytes = maxWrite + 2*pageSize
	smallBytes = 2 * pageSize
	// A request and an answer begin so far into a large buffer that the data of a WRITE and of a READ lie in whole pages: the kernel copies
	// each in one piece, and a disk can fill them.
	inSkip  = pageSize - unsafe.Sizeof(fuse.WriteIn{})
	outSkip = pageSize - outHeaderSize
)

// Opcodes of the kernel that the reader looks at.
const (
	kernelLookup      = 1
	kernelForget      = 2
	kernelGetattr     = 3
	kernelUnlink      = 10
	kernelOpen        = 14
	kernelRead        = 15
	kernelWrite       = 16
	kernelRelease     = 18
	kernelGetxattr    = 22
	kernelListxattr   = 23
	kernelFlush       = 25
	kernelInit        = 26
	kernelReaddir     = 28
	kernelCreate      = 35
	kernelInterrupt   = 36
	kernelIoctl       = 39
	kernelBatchForget = 42
	kernelReaddirplus = 44
)

// server serves one connection to the kernel.
type server struct {
	fd       int
	fs       fuse.RawFileSystem
	protocol *fuse.ProtocolServer
	log      *slog.Logger
	buffers  sync.Pool // of *buffers
	large    sync.Pool // of *[largeBytes]byte
	workers  sync.WaitGroup
	// spinning says that a goroutine uses waiter.
	spinning atomic.Bool
	waiter   wakeup.Waiter

	mu      sync.Mutex
	readers int // guarded by mu: goroutines that wait for a request, or are about to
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

// buffers is a goroutine's memory for a request and its answer.
type buffers struct {
	in, out           [1][]byte
	smallIn, smallOut [smallBytes]byte
	largeIn, largeOut *[largeBytes]byte // while in and out lie there
	// unique is the number of the request, whose interrupt closes cancel. guarded by server.mu
	unique      uint64
	cancel      chan struct{}
	interrupted bool
}

func (b *buffers) header() *fuse.InHeader { return requestOf[fuse.InHeader](b) }

// sizeOfIO is how many bytes a READ or WRITE is about: both have that in the same place.
func sizeOfIO(h *fuse.InHeader) uint32 { return (*fuse.ReadIn)(unsafe.Pointer(h)).Size }

// answersMuch reports whether the answer to a request may be more than smallBytes.
func answersMuch(h *fuse.InHeader) bool {
	switch h.Opcode {
	case kernelRead, kernelReaddir, kernelReaddirplus, kernelGetxattr, kernelListxattr, kernelIoctl:
		return h.Opcode != kernelRead || sizeOfIO(h) > pageSize
	}
	return false
}

// newServer answers the kernel's first request, and tells what that says the kernel can do. It owns fd, also after an error.
func newServer(fd int, fs fuse.RawFileSystem, o *MountOptions) (s *server, capabilities uint64, err error) {
	s = &server{fd: fd, fs: fs, protocol: fuse.NewProtocolServer(fs, serverOptions(o)), log: o.Log, waiter: wakeup.Waiter{Of: o.Spinners}}
	s.serving = map[uint64]*buffers{}
	s.buffers.New = func() any { return &buffers{cancel: make(chan struct{})} }
	s.large.New = func() any { return new([largeBytes]byte) }
	b := s.buffers.Get().(*buffers)
	defer s.buffers.Put(b)
	h, err := s.read(b)
	if err == nil && h.Opcode != kernelInit {
		err = fmt.Errorf("it has opcode %d", h.Opcode)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, 0, fmt.Errorf("the kernel's first request: %w", err)
	}
	capabilities = (*fuse.InitIn)(unsafe.Pointer(h)).Flags64()
	s.answer(b)
	return s, capabilities, nil
}

// serve returns when the connection has ended, and all requests.
func (s *server) serve() {
	s.mu.Lock()
	s.startLocked()
	s.mu.Unlock()
	s.workers.Wait()
	_ = unix.Close(s.fd)
}

func (s *server) startLocked() {
	if !s.ended {
		s.readers++
		s.workers.Go(s.work)
	}
}

// work reads and serves until enough others read.
func (s *server) work() {
	b := s.buffers.Get().(*buffers)
	defer s.buffers.Put(b)
	for more, alone := true, false; more; more, alone = s.next(b) {
		if alone && s.spinning.CompareAndSwap(false, true) {
			s.waiter.Spin(s.pending)
			s.spinning.Store(false)
		}
		h, err := s.read(b)
		if err != nil {
			s.end(err)
			return
		}
		s.took(b, h)
		s.answer(b)
	}
}

// pending reports whether a read would return at once.
func (s *server) pending() bool {
	fd, now := unix.PollFd{Fd: int32(s.fd), Events: unix.POLLIN}, unix.Timespec{}
	n, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fd)), 1, uintptr(unsafe.Pointer(&now)), 0, 0, 0)
	return errno == 0 && n > 0
}

// read waits for a request, which b has then.
func (s *server) read(b *buffers) (*fuse.InHeader, error) {
	into := s.large.Get().(*[largeBytes]byte) // The kernel takes no less.
	for {
		n, err := unix.Read(s.fd, into[inSkip:])
		switch {
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.ENOENT): // The second is a request that was taken back.
		case err != nil:
			return nil, err
		case n < int(unsafe.Sizeof(fuse.InHeader{})):
			return nil, fmt.Errorf("a request of %d bytes", n)
		case n > smallBytes:
			b.in[0], b.largeIn = into[inSkip:][:n], into
			return b.header(), nil
		default:
			b.in[0] = append(b.smallIn[:0], into[inSkip:][:n]...)
			s.large.Put(into)
			return b.header(), nil
		}
	}
}

// answer serves the request in b.
func (s *server) answer(b *buffers) {
	h := b.header()
	if b.out[0] = b.smallOut[:]; answersMuch(h) {
		b.largeOut = s.large.Get().(*[largeBytes]byte)
		b.out[0] = b.largeOut[outSkip:]
	}
	if n := s.handle(b); n > 0 {
		_, _ = unix.Write(s.fd, b.out[0][:n]) // It fails where nobody waits for the answer any more.
	}
	for _, used := range [...]*[largeBytes]byte{b.largeIn, b.largeOut} {
		if used != nil {
			s.large.Put(used)
		}
	}
	b.in[0], b.out[0], b.largeIn, b.largeOut = nil, nil, nil, nil
}

// handle puts the answer to the request in b there, and tells its length; 0 where the kernel wants none.
func (s *server) handle(b *buffers) int {
	h := b.header()
	size, code := uintptr(0), fuse.OK
	switch {
	case isFrequent(h):
		size, code = s.frequent(b)
	case h.Opcode == kernelInterrupt && s.interrupt(requestOf[fuse.InterruptIn](b).Unique):
		return 0
	default:
		var n int
		if n, code = s.protocol.HandleRequest(b.in[:], b.out[:]); code.Ok() {
			return n
		}
	}
	out := fuse.OutHeader{Length: outHeaderSize, Status: -int32(code), Unique: h.Unique}
	if code.Ok() {
		out.Length += uint32(size)
	}
	*(*fuse.OutHeader)(unsafe.Pointer(&b.out[0][0])) = out
	return int(out.Length)
}

// took notes that a reader begins to serve, and sees to it that somebody reads the next request.
func (s *server) took(b *buffers, h *fuse.InHeader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers--
	s.taken++
	if b.unique = h.Unique; isFrequent(h) {
		s.serving[h.Unique] = b
	}
	switch {
	case (h.Opcode == kernelRead || h.Opcode == kernelWrite) && (sizeOfIO(h) > aloneBytes || s.run >= aloneAfter && s.pending()):
		s.run = 0 // One task has several under way: by read-ahead, or asynchronous I/O.
	case h.Pid == 0: // what the kernel sends by itself, such as RELEASE
	case h.Pid == s.thread:
		s.run = min(s.run+1, 3*aloneAfter)
	default: // A task may move to another thread, or make way for the next one, without being less alone.
		s.thread, s.run = h.Pid, max(s.run-aloneAfter, 0)
	}
	switch {
	case s.readers > 0, h.Opcode == kernelForget, h.Opcode == kernelBatchForget: // These wait for nothing, and come in floods.
	case s.run < aloneAfter:
		s.startLocked()
	case !s.armed:
		s.armLocked()
	}
}

// next reports whether a goroutine that has answered is to read again, and whether as the only one, for a task that works alone.
func (s *server) next(b *buffers) (more, alone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.serving, b.unique)
	if b.interrupted {
		b.cancel, b.interrupted = make(chan struct{}), false
	}
	alone = s.run >= aloneAfter
	if s.readers >= readersMax || alone && s.readers > 0 {
		return false, false
	}
	s.readers++
	return true, alone
}

func (s *server) armLocked() {
	wait := s.pace.Next(unreadTime, s.taken-s.seen)
	s.armed, s.seen = true, s.taken
	if s.timer == nil {
		s.timer = time.AfterFunc(wait, s.look)
		return
	}
	s.timer.Reset(wait)
}

// look is what the timer does.
func (s *server) look() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = false
	switch {
	case s.seen != s.taken:
		s.armLocked()
	case s.readers == 0:
		s.run = 0
		s.startLocked()
	}
}

// end notes that a reader has found the connection ended.
func (s *server) end(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended && !errors.Is(err, unix.ENODEV) {
		s.log.Error("the kernel's requests cannot be read", "err", err)
	}
	s.ended = true
}
