package coherence

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// This file takes the kernel's lock of a file's inode, which every write(2) holds from its start to its end. A thread of this process removes an
// extended attribute that no file has, and the reply to that request is held back.

// lockName is that attribute. The kernel checks no permission for its name space, so it asks for no attributes first.
const lockName = "system.strake.lock"

// lockWait is how long the lock is waited for where the holder may be waiting for the request in hand.
const lockWait = 20 * time.Millisecond

// inodeLock is one acquisition. All who ask before it is granted share it.
type inodeLock struct {
	// granted is closed when the lock is held, or when err says why it cannot be.
	granted chan struct{}
	err     error
	users   sync.WaitGroup
	// call is the system call that takes the lock.
	call *kernelCall
}

// errInodeBusy says that another thread holds the inode's lock.
var errInodeBusy = errors.New("the inode's lock is held by another thread")

// inodeLocks has the acquisitions that are not granted yet, by node.
type inodeLocks struct {
	// startCall is mount.startCall, and withFile is mount.withFile.
	startCall func(func() error) *kernelCall
	withFile  func(node uint64, flags int, replies *internalReplies, use func(fd int) error) error

	mu      sync.Mutex
	waiting map[uint64]*inodeLock // guarded by mu
}

// acquire asks for the lock of an open file and does not wait. Each call is followed by release, whether the lock was granted or not.
func (t *inodeLocks) acquire(node uint64) *inodeLock {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.waiting[node]
	if l != nil {
		l.users.Add(1)
		return l
	}
	l = &inodeLock{granted: make(chan struct{})}
	l.users.Add(1)
	t.waiting[node] = l
	grant := func(err error) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.waiting[node] == l {
			delete(t.waiting, node)
			l.err = err
			close(l.granted)
		}
	}
	e := &internalReplies{removexattr: func() {
		grant(nil)
		l.users.Wait()
	}}
	l.call = t.startCall(func() error {
		grant(t.withFile(node, unix.O_PATH, e, func(fd int) error { return unix.Removexattr("/proc/self/fd/"+strconv.Itoa(fd), lockName) }))
		return nil
	})
	return l
}

// held reports whether the lock has been granted without an error.
func (l *inodeLock) held() bool { return closed(l.granted) && l.err == nil }

// share adds a user. Precondition: the lock has one.
func (l *inodeLock) share() { l.users.Add(1) }

func (l *inodeLock) release() { l.users.Done() }

// awaitInodeLock waits for the lock on behalf of a GETATTR, unless the caller holds the lock itself, as lseek(2) does: then it reports true.
//
// Of a caller whose system call cannot be seen that is presumed when the lock does not come and no WRITE explains why. It reports false then.
func (s *sizes) awaitInodeLock(ctx context.Context, l *inodeLock, h *fuse.InHeader) (callerHolds bool, err error) {
	began := time.Now()
	decided := func() bool {
		call, known := s.proc.CallOf(h.Pid)
		if !known && time.Since(began) > lockWait && !s.writes.anyOf(h.NodeId, func(*writing) bool { return true }) {
			s.fallbacks[fallbackInodeLockBusy].Inc()
			return true
		}
		callerHolds = call.HoldsInode()
		return callerHolds
	}
	if !decided() {
		err = poll(ctx, l.granted, decided)
	}
	if err == nil && closed(l.granted) {
		return false, l.err
	}
	return callerHolds, err
}
