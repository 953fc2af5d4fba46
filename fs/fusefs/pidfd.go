package fusefs

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// pidfdThread is PIDFD_THREAD of pidfd_open(2).
const pidfdThread = unix.O_EXCL

// pidfds keeps a pidfd of each recent caller, because to open one costs far more than to ask it. Threads that share a slot replace each other's.
// The zero value is empty.
type pidfds struct {
	slots [32]pidfdSlot
	// trimDue says that a timer will call trim.
	trimDue atomic.Bool
}

type pidfdSlot struct {
	mu sync.Mutex
	// fd is of thread, unless that is 0. closed says that no other is to be opened. guarded by mu
	thread uint32
	fd     int
	closed bool
}

// ids returns the file system ids that a thread has now. The error is ENOTTY or EINVAL on a kernel before Linux 6.13.
// Precondition: thread is not 0.
func (p *pidfds) ids(thread uint32) (uid, gid uint32, err error) {
	s := &p.slots[thread%uint32(len(p.slots))]
	s.mu.Lock()
	defer s.mu.Unlock()
	info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_CREDS}
	// The pidfd of a thread that has ended fails, also when another thread has its number by now.
	if s.thread == thread && unix.IoctlPidfdInfo(s.fd, &info) == nil {
		return info.Fsuid, info.Fsgid, nil
	}
	s.emptyLocked()
	if s.closed {
		return 0, 0, unix.EBADF
	}
	if s.fd, err = unix.PidfdOpen(int(thread), pidfdThread); err != nil {
		return 0, 0, err
	}
	s.thread = thread
	if !p.trimDue.Swap(true) {
		time.AfterFunc(time.Second, p.trim)
	}
	err = unix.IoctlPidfdInfo(s.fd, &info)
	return info.Fsuid, info.Fsgid, err
}

func (s *pidfdSlot) emptyLocked() {
	if s.thread != 0 {
		_ = unix.Close(s.fd)
		s.thread = 0
	}
}

// trim closes all pidfds, so that an idle mount has none.
func (p *pidfds) trim() {
	p.trimDue.Store(false)
	for i := range p.slots {
		s := &p.slots[i]
		s.mu.Lock()
		s.emptyLocked()
		s.mu.Unlock()
	}
}

func (p *pidfds) close() {
	for i := range p.slots {
		s := &p.slots[i]
		s.mu.Lock()
		s.emptyLocked()
		s.closed = true
		s.mu.Unlock()
	}
}
