package coherence

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/internal/procfs"
	"golang.org/x/sys/unix"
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

// EndLock is a lock on the end of a file.
type EndLock interface{ Unlock() }

// splitAppend is an append of which a second WRITE may follow.
type splitAppend struct {
	thread uint32
	// next is the offset of that WRITE.
	next uint64
	// end is the lock, nil once it was taken or given up. guarded by splitAppends.mu
	end EndLock
	// over is closed when the append has left the table.
	over chan struct{}
}

// splitAppends has the split appends by node. The inode's lock allows one for each.
type splitAppends struct {
	count  atomic.Int32
	mu     sync.Mutex
	byNode map[uint64]*splitAppend // guarded by mu
}

// maySplit reports whether a paged WRITE may be the first part of a longer write(2).
func maySplit(in *fuse.WriteIn) bool {
	return in.Offset%pageSize() != 0 && in.Offset+uint64(in.Size) == pageEnd(in.Offset)
}

// remove takes a node's append out of the table; with only not nil, it takes no other append than that. The append's lock passes to the caller.
func (t *splitAppends) remove(node uint64, only *splitAppend) (s *splitAppend, end EndLock) {
	if t.count.Load() == 0 {
		return nil, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s = t.byNode[node]; s == nil || (only != nil && s != only) {
		return nil, nil
	}
	delete(t.byNode, node)
	t.count.Store(int32(len(t.byNode)))
	close(s.over)
	end = s.end
	s.end = nil
	return s, end
}

// finish unlocks the end of a file for a request that shows that the append is over.
func (t *splitAppends) finish(node uint64, only *splitAppend) {
	if _, end := t.remove(node, only); end != nil {
		end.Unlock()
	}
}

// continueAppend returns the lock of the append that a WRITE continues, nil if it continues none. torn says that it comes too late.
func (p *Pages) continueAppend(in *fuse.WriteIn, pagedAppend bool) (end EndLock, torn bool) {
	s, end := p.appends.remove(in.NodeId, nil)
	if s != nil && pagedAppend && s.thread == in.Pid && s.next == in.Offset {
		return end, end == nil
	}
	if end != nil {
		end.Unlock()
	}
	return nil, false
}

// keepEnd takes over the lock after a WRITE of which maySplit is true.
func (p *Pages) keepEnd(in *fuse.WriteIn, end EndLock) {
	t, node := &p.appends, in.NodeId
	s := &splitAppend{thread: in.Pid, next: in.Offset + uint64(in.Size), end: end, over: make(chan struct{})}
	t.mu.Lock()
	t.byNode[node] = s
	t.count.Store(int32(len(t.byNode)))
	t.mu.Unlock()
	p.wait.Go(func() {
		defer t.finish(node, s)
		select {
		case <-s.over:
			return
		case <-time.After(appendPause):
		}
		l := p.sizes.inodeLocks.acquire(node)
		l.release() // Only the grant is of interest.
		for granted, expired := l.granted, time.After(appendWait); ; {
			select {
			case <-s.over:
				return
			case <-p.life.Done():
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
				p.fallbacks[fallbackAppendUnlocked].Inc()
				end.Unlock()
			}
		}
	})
}

// callFlags reads RWF_APPEND and RWF_NOAPPEND from the system calls of WRITEs. Safe for concurrent use.
type callFlags struct {
	// next has, by slotOf the node, the offset at which a call with one of the flags would go on.
	next [1 << 6]atomic.Uint64
}

// mayContinue reports whether a WRITE may be a further part of a call with one of the flags.
func (f *callFlags) mayContinue(in *fuse.WriteIn) bool {
	return in.Offset != 0 && f.next[slotOf(in.NodeId)%len(f.next)].Load() == in.Offset
}

// appends reports whether the call of a WRITE appends. Precondition: proc shows the call, which waits for the WRITE.
func (f *callFlags) appends(ctx context.Context, proc *procfs.FS, in *fuse.WriteIn) bool {
	call := proc.AwaitCall(ctx, in.Pid)
	if call.Number != unix.SYS_PWRITEV2 || call.LastArgument&(unix.RWF_APPEND|unix.RWF_NOAPPEND) == 0 {
		return in.Flags&unix.O_APPEND != 0
	}
	f.next[slotOf(in.NodeId)%len(f.next)].Store(in.Offset + uint64(in.Size))
	return call.LastArgument&unix.RWF_APPEND != 0
}

// appendsFor reports whether a WRITE that is not of mapped pages appends. The request has the flags of the open file, and not RWF_APPEND or RWF_NOAPPEND of
// pwritev2(2), which overrule them for one call. The kernel gives an append its own size as the offset, so only a surprising offset needs a closer look.
// So does any offset after this process has changed that size, since the kernel may have chosen the offset before.
//
// A write at the end of a file that no other client writes lands there either way, and is too common for a closer look. ifAlone marks it.
func (p *Pages) appendsFor(ctx Request, h File, in *fuse.WriteIn) (appends, ifAlone bool) {
	flagged := in.Flags&unix.O_APPEND != 0
	sizeIsSteady := func() bool { return p.sizes.quiet(in.NodeId) && !h.TakeResized() }
	size, trusted := h.TrustedSize()
	steady := sizeIsSteady()
	// The caller of a write with O_DIRECT need not be waiting for it.
	seesCall := in.Flags&unix.O_DIRECT == 0 && p.MayWritePaged(&in.InHeader)
	if trusted && steady && (!flagged || in.Offset == size) {
		// The kernel's offset is right. An append stays one, since another client may begin to append just now.
		return flagged, !flagged && in.Offset == size && seesCall
	}
	if !seesCall {
		return flagged, false
	}
	if steady && p.features.has(featureFileHandles) && !p.callFlags.mayContinue(in) {
		end, err := p.sizes.kernelSize(in.NodeId)
		if err == nil && flagged == (in.Offset == end) && sizeIsSteady() {
			return flagged, false
		}
	}
	return p.callFlags.appends(ctx, p.proc, in), false
}
