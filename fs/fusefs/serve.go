package fusefs

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/huge"
	"golang.org/x/sys/unix"
)

// This file reads the kernel's requests and writes the answers; turn.go decides who does.

const (
	bufferAlign, outHeaderSize = 4096, 16
	// largeBytes holds any request or answer with its headers, smallBytes most: thousands of these may wait for a server that is away.
	largeBytes = maxWrite + 2*bufferAlign
	smallBytes = 2 * bufferAlign
	// A request and an answer begin so far into a large buffer that the data of a WRITE and of a READ lie in whole pages: the kernel copies
	// each in one piece, and a disk can fill them.
	inSkip  = bufferAlign - unsafe.Sizeof(fuse.WriteIn{})
	outSkip = bufferAlign - outHeaderSize
)

// Opcodes of the kernel that the reader looks at.
const (
	kernelLookup      = 1
	kernelForget      = 2
	kernelGetattr     = 3
	kernelMknod       = 8
	kernelMkdir       = 9
	kernelUnlink      = 10
	kernelRmdir       = 11
	kernelOpen        = 14
	kernelRead        = 15
	kernelWrite       = 16
	kernelRelease     = 18
	kernelGetxattr    = 22
	kernelListxattr   = 23
	kernelFlush       = 25
	kernelInit        = 26
	kernelReaddir     = 28
	kernelReleasedir  = 29
	kernelCreate      = 35
	kernelInterrupt   = 36
	kernelIoctl       = 39
	kernelBatchForget = 42
	kernelReaddirplus = 44
)

// server serves one connection to the kernel.
type server struct {
	fd int
	fs fuse.RawFileSystem
	// mount is fs where that is a real one, else nil.
	mount    *FS
	protocol *fuse.ProtocolServer
	log      *slog.Logger
	// Pools of *[largeBytes]byte. Those of streams lie in huge pages, which makes direct short-circuit reads 1.42 times as fast (docs/performance.md).
	large, streams sync.Pool
	pages          huge.Source
	backlog        backlog
	// initRequest is the kernel's INIT.
	initRequest []byte
	turns
}

// buffers is the memory for a request and its answer.
type buffers struct {
	in, out           [1][]byte
	smallIn, smallOut [smallBytes]byte
	largeIn, largeOut *[largeBytes]byte // while in and out lie there
	// unique is the number of the request, whose interrupt closes cancel. guarded by server.mu
	unique      uint64
	cancel      chan struct{}
	interrupted bool
	coroutine
}

func newBuffers() *buffers { return &buffers{cancel: make(chan struct{})} }

func (b *buffers) header() *fuse.InHeader { return requestOf[fuse.InHeader](b) }

// sizeOfIO is how many bytes a READ or WRITE is about: both have that in the same place.
func sizeOfIO(h *fuse.InHeader) uint32 { return (*fuse.ReadIn)(unsafe.Pointer(h)).Size }

// answersMuch reports whether the answer to a request may be more than smallBytes.
func answersMuch(h *fuse.InHeader) bool {
	switch h.Opcode {
	case kernelRead:
		return sizeOfIO(h) > bufferAlign
	case kernelReaddir, kernelReaddirplus, kernelGetxattr, kernelListxattr, kernelIoctl:
		return true
	}
	return false
}

// makeServer makes a server that has yet to see the kernel's INIT.
func makeServer(fd int, fs fuse.RawFileSystem, o *MountOptions) *server {
	s := &server{fd: fd, fs: fs, protocol: fuse.NewProtocolServer(fs, serverOptions(o)), log: o.Log}
	s.turns.init(s.work, s.hasRequest, o.Spinners)
	if o.WriteBack.Unwrap().OutlivesClose() { // Its requests seldom wait for a server, so one reader is the limit for several tasks.
		s.turns.most = max(s.turns.most, 2)
	}
	s.large.New = func() any { return new([largeBytes]byte) }
	s.streams.New = func() any { return (*[largeBytes]byte)(s.pages.Make(largeBytes)) }
	return s
}

// newServer answers the kernel's first request, and tells what that says the kernel can do. It owns fd, also after an error.
func newServer(fd int, fs fuse.RawFileSystem, o *MountOptions) (s *server, capabilities uint64, err error) {
	s = makeServer(fd, fs, o)
	b := newBuffers()
	h, err := s.read(b)
	if err == nil && h.Opcode != kernelInit {
		err = fmt.Errorf("it has opcode %d", h.Opcode)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, 0, fmt.Errorf("the kernel's first request: %w", err)
	}
	capabilities = requestOf[fuse.InitIn](b).Flags64()
	s.init(b)
	s.answer(b)
	return s, capabilities, nil
}

// init takes note of the INIT request in b.
func (s *server) init(b *buffers) {
	s.initRequest = bytes.Clone(b.in[0])
	if mount, ok := s.fs.(*FS); ok {
		s.mount, s.cache = mount, mount.cache
		s.cache.Init(requestOf[fuse.InitIn](b))
	}
}

// serve returns when the connection has ended or is left to a successor, and all requests have. It reports whether the connection has ended.
func (s *server) serve() (ended bool) {
	s.begin()
	s.workers.Wait()
	s.backlog.mu.Lock()
	defer s.backlog.mu.Unlock()
	if !s.backlog.stopped {
		_ = unix.Close(s.fd)
	}
	return !s.backlog.stopped
}

// work reads and serves whenever it has a turn.
func (s *server) work(r *reader) {
	for more := true; more; more = s.next(r) {
		if !s.choose(r) {
			if err := s.receive(r); err != nil {
				if s.end(r) && !errors.Is(err, unix.ENODEV) && !errors.Is(err, errStopped) {
					s.log.Error("the kernel's requests cannot be read", "err", err)
				}
				return
			}
			if !s.took(r) {
				s.answer(r.b)
				continue
			}
		}
		s.resume(r.b)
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
		n, err := readDevice(s.fd, into[inSkip:])
		switch {
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.ENOENT): // The second is a request that was taken back.
		case err != nil:
			s.large.Put(into)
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

// answer serves the request in b, or holds it.
func (s *server) answer(b *buffers) {
	if s.mount == nil {
		s.reply(b)
	} else {
		for answered := false; !answered && s.mount.gate.enter(b.in[0], s.heldFrom); {
			answered = s.reply(b)
			s.mount.gate.leave()
		}
	}
	if b.largeIn != nil {
		s.large.Put(b.largeIn)
	}
	b.in[0], b.largeIn = nil, nil
}

// reply serves the request in b, and reports false if that was withdrawn.
func (s *server) reply(b *buffers) (answered bool) {
	h := b.header()
	outs := &s.large
	if h.Opcode == kernelRead && sizeOfIO(h) >= maxWrite/2 {
		outs = &s.streams
	}
	if b.out[0] = b.smallOut[:]; answersMuch(h) {
		b.largeOut = outs.Get().(*[largeBytes]byte)
		b.out[0] = b.largeOut[outSkip:]
	}
	if s.mount != nil {
		s.cache.Received(h)
	}
	n := s.handle(b)
	answered = n == 0 || (*fuse.OutHeader)(unsafe.Pointer(&b.out[0][0])).Status != -int32(withdrawn)
	if n > 0 && answered {
		_, _ = unix.Write(s.fd, b.out[0][:n]) // It fails where nobody waits for the answer any more.
	}
	if s.mount != nil {
		s.cache.Replied(h)
	}
	if b.largeOut != nil {
		outs.Put(b.largeOut)
	}
	b.out[0], b.largeOut = nil, nil
	return answered
}

// handle puts the answer to the request in b there, and tells its length; 0 where the kernel wants none.
func (s *server) handle(b *buffers) int {
	h := b.header()
	size, code, internal := uintptr(0), fuse.OK, false
	if s.mount != nil && s.cache.IsInternal(h) {
		ctx := s.mount.requests.begin(b.cancel, h.Pid)
		size, code, internal = s.cache.ServeInternal(ctx, b.in[0], b.out[0][outHeaderSize:])
		s.mount.requests.free(ctx)
	}
	switch {
	case internal:
	case isForget(h):
		forEachForgotten(b.in[0], s.fs.Forget)
		return 0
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
	return putReplyHeader(b.out[0], h, size, code)
}

// putReplyHeader completes a reply whose body has size bytes, and returns its length.
func putReplyHeader(reply []byte, h *fuse.InHeader, size uintptr, code fuse.Status) int {
	out := fuse.OutHeader{Length: outHeaderSize, Status: -int32(code), Unique: h.Unique}
	if code.Ok() {
		out.Length += uint32(size)
	}
	*(*fuse.OutHeader)(unsafe.Pointer(&reply[0])) = out
	return int(out.Length)
}
