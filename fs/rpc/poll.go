package rpc

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/wakeup"
	"golang.org/x/sys/unix"
)

// pollTime is how long who reads alone waits in the kernel, with its thread, before it parks as goroutines do. Waking a thread that
// sleeps in ppoll(2) is one switch. Waking a parked goroutine wakes the thread in epoll_wait(2) and, for what else may be ready,
// another one: with one request at a time that is a third of a server's processor time per request.
const pollTime = time.Millisecond

// poller reads from a TCP connection by ppoll(2). Its fields belong to the goroutine that has the reading role.
type poller struct {
	raw syscall.RawConn // nil where the connection has no file descriptor
	try func(fd uintptr) bool
	// loud ends mute. Like try it is made once: a closure for each read would be allocated.
	loud func(fd uintptr)

	into  []byte
	n     int
	err   error
	tried bool
	fds   [1]unix.PollFd

	waiter wakeup.Waiter
	// muted says that the socket wakes nobody: see mute.
	muted bool
	// ask is readable's function, and queued its answer.
	ask    func(fd uintptr)
	queued int
	// brief says that a read times out where its goroutine would park. A deadline does that too, with an error that is allocated.
	brief bool
}

func (p *poller) init(nc net.Conn) {
	c, ok := nc.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	p.raw, p.try = raw, p.attempt
	p.ask = func(fd uintptr) { p.queued, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) }
	p.loud = func(fd uintptr) { p.mute(fd, false) }
	here, _ := nc.LocalAddr().(*net.TCPAddr)
	there, _ := nc.RemoteAddr().(*net.TCPAddr)
	if here != nil && there != nil && (here.IP.Equal(there.IP) || there.IP.IsLoopback()) {
		// No network lies between. A host's default may pace by timers (BBR); Reno is in every kernel, and allowed to all.
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") })
	}
}

// read is net.Conn's Read. A deadline, or Close, ends it within pollTime.
func (p *poller) read(b []byte) (int, error) {
	p.into, p.n, p.err, p.tried = b, 0, nil, false
	err := p.raw.Read(p.try)
	p.into = nil
	if err == nil {
		err = p.err
	}
	if err == nil && p.n == 0 {
		err = io.EOF
	}
	return p.n, err
}

// readable reports whether the socket has bytes, muted or not. It does not wait.
func (p *poller) readable() bool { return p.raw.Control(p.ask) == nil && p.queued > 0 }

// mutedBytes is more than the frames have that anybody spins for.
const mutedBytes = 32 << 10

// mute keeps small frames from waking anybody, or ends that. The runtime watches every socket, and would wake a thread for each frame that a spinning
// one takes at once.
func (p *poller) mute(fd uintptr, on bool) {
	if p.muted == on {
		return
	}
	least := 1
	if p.muted = on; on {
		least = mutedBytes
	}
	_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, least) // It fails on a socket that is closed.
}

// unmute is for who is going to sleep in net.Conn's Read.
func (p *poller) unmute() {
	if p.muted {
		_ = p.raw.Control(p.loud)
	}
}

// peek is take for who spins.
func (p *poller) peek(fd uintptr) bool {
	p.mute(fd, true)
	return p.take(fd)
}

// attempt reads what there is; false says that the goroutine is to park until there is something.
func (p *poller) attempt(fd uintptr) bool {
	if !p.tried {
		p.tried = true
		if p.waiter.Spin(func() bool { return p.peek(fd) }) {
			return true
		}
		p.mute(fd, false)
		p.fds[0] = unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
		wait := unix.NsecToTimespec(int64(pollTime))
		_, _ = unix.Ppoll(p.fds[:], &wait, nil) // The read says whether there is something.
	}
	over := p.take(fd)
	if !over && p.brief {
		p.err = os.ErrDeadlineExceeded
	}
	return over || p.brief
}

// take reads without waiting, and reports whether the read is over.
func (p *poller) take(fd uintptr) (over bool) {
	n, err := unix.Read(int(fd), p.into) // The descriptor does not block, so no signal interrupts the read.
	if err == unix.EAGAIN {
		return false
	}
	p.n, p.err = max(n, 0), err
	return true
}
