package fusefs

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/status"
)

// This file keeps an append in one piece where it goes through the page cache: on a handle that has set O_APPEND after the open, and on every mappable
// one before Linux 6.6.
//
// If the page where the file ends is not cached, the kernel sends the bytes for that page in a WRITE of their own, and does not say that more follow.
// So after such a WRITE the end of the file stays locked, until the next WRITE or until the inode's lock shows that the write(2) has ended.

const (
	// appendPause is how long the second WRITE is expected before a thread is spent on the inode's lock.
	appendPause = time.Millisecond
	// appendWait bounds how long the end stays locked: the next holder of the inode's lock may be waiting for it. A second WRITE after that is refused,
	// and the application sees a short write.
	appendWait = time.Second
)

// splitAppend is an append of which a second WRITE may follow.
type splitAppend struct {
	thread uint32
	// next is the offset of that WRITE.
	next uint64
	// end is the lock, nil once it was taken or given up. guarded by splitAppends.mu
	end *lov.EndLock
	// over is closed when the append has left the table.
	over chan struct{}
}

// splitAppends has them by node. The inode's lock allows one for each.
type splitAppends struct {
	count  atomic.Int32
	mu     sync.Mutex
	byNode map[uint64]*splitAppend // guarded by mu
}

// maySplit reports whether a paged WRITE may be the first part of a longer write(2).
func maySplit(in *fuse.WriteIn) bool {
	return in.Offset%pageSize != 0 && in.Offset+uint64(in.Size) == pageEnd(in.Offset)
}

// remove takes a node's append out of the table, if it is only, or only is nil. end is its lock, which passes to the caller.
func (t *splitAppends) remove(node uint64, only *splitAppend) (s *splitAppend, end *lov.EndLock) {
	if t.count.Load() == 0 {
		return nil, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s = t.byNode[node]; s == nil || only != nil && s != only {
		return nil, nil
	}
	delete(t.byNode, node)
	t.count.Store(int32(len(t.byNode)))
	close(s.over)
	end, s.end = s.end, nil
	return s, end
}

// finish unlocks the end of a file for a request that shows that the append is over.
func (t *splitAppends) finish(node uint64, only *splitAppend) {
	if _, end := t.remove(node, only); end != nil {
		end.Unlock()
	}
}

// continueAppend returns the lock of the append that a WRITE continues, nil if it continues none. torn says that it comes too late.
func (f *FS) continueAppend(in *fuse.WriteIn, pagedAppend bool) (end *lov.EndLock, torn bool) {
	s, end := f.appends.remove(in.NodeId, nil)
	if s != nil && pagedAppend && s.thread == in.Pid && s.next == in.Offset {
		return end, end == nil
	}
	if end != nil {
		end.Unlock()
	}
	return nil, false
}

// admitDirectAppend is for an append with O_DIRECT on a handle that was opened for the page cache. The kernel sends the parts of a large one in parallel.
// Where it knows the end, each part goes to its offset. Otherwise only an append of one part is taken.
func (f *FS) admitDirectAppend(ctx *requestContext, h *client.Handle, in *fuse.WriteIn, w *client.Write) error {
	if !h.SharedSize() {
		w.Append = false
		return nil
	}
	f.leaveTurn(ctx.cancel)
	end, err := f.kernelSize(in.NodeId)
	if err == nil && in.Offset > end {
		f.fallbacks[fallbackWriteRefused].Inc()
		return status.Errorf(status.IO, "the parts of a direct append over 1 MiB come in any order: give O_APPEND and O_DIRECT to open(2), not to fcntl(2)")
	}
	return err
}

// keepEnd takes over the lock after a WRITE of which maySplit is true.
func (f *FS) keepEnd(in *fuse.WriteIn, end *lov.EndLock) {
	t, node := &f.appends, in.NodeId
	s := &splitAppend{thread: in.Pid, next: in.Offset + uint64(in.Size), end: end, over: make(chan struct{})}
	t.mu.Lock()
	t.byNode[node] = s
	t.count.Store(int32(len(t.byNode)))
	t.mu.Unlock()
	f.wait.Go(func() {
		defer t.finish(node, s)
		select {
		case <-s.over:
			return
		case <-time.After(appendPause):
		}
		l := f.lockInode(node)
		l.release() // Only the grant is of interest.
		for granted, expired := l.granted, time.After(appendWait); ; {
			select {
			case <-s.over:
				return
			case <-f.life.Done():
				return
			case <-granted:
				if l.err == nil {
					return
				}
				granted = nil // Nothing shows that the write(2) has ended.
				continue
			case <-expired:
			}
			t.mu.Lock()
			end := s.end
			s.end = nil
			t.mu.Unlock()
			if end != nil {
				f.fallbacks[fallbackAppendUnlocked].Inc()
				end.Unlock()
			}
		}
	})
}
