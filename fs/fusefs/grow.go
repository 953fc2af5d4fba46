package fusefs

import (
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"golang.org/x/sys/unix"
)

// This file lets the kernel hear that others have made a file longer only while none of its own writes is beginning.
//
// A write notes the size, clears the pages from there on (shared.go), and only then shuts attributes out. A larger size in between would show
// these zeros to readers. No request tells of that moment, but the write has the inode's lock. So the size is raised under that lock: a thread
// of ours removes an extended attribute that nobody has, and while the kernel waits for this answer, another one asks for the size.
//
// Invariant, for a file that is written through pages: attributes with a larger size are given under the inode's lock, or after the kernel
// has that size, or so that it ignores them. The lock is held until the kernel has cleared its pages behind the new size (awaitCut).

// holdName is that attribute. The kernel checks no permission bits for its name space, so it asks for no attributes first.
const holdName = "trusted.strake.hold"

// errand is what a thread of ours has gone into the mount for.
type errand struct {
	// held says that the inode's lock is still held for it, or need not be; nil never was. Who holds it gives up on an answer that is late.
	held *atomic.Bool
	// size is what the kernel is to know before holdName's request is answered.
	size uint64
}

// goErrand runs call on a thread whose requests are known by their errand, with a descriptor of its own for file.
func (f *FS) goErrand(file int, e errand, call func(file int)) {
	own, err := unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		own = -1 // The call fails at once.
	}
	f.wait.Go(func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer unix.Close(own)
		thread := uint32(unix.Gettid())
		f.errands.Store(thread, e)
		defer f.errands.Delete(thread)
		call(own)
	})
}

// exposed is the size that the invariant is about in these attributes, 0 for none.
func (f *FS) exposed(a *attr.Attr) uint64 {
	if size, paged := f.c.Unheard(a); paged {
		return size
	}
	return 0
}

// ignore makes the kernel ignore the attributes of answers that it waits for. A stat(2) is told them all the same.
func (f *FS) ignore(node uint64) { _ = f.kernel.invalidate(node, -1, 0) }

// grow keeps the invariant for the answer to a GETATTR, and returns the size that it has seen to.
func (f *FS) grow(cancel <-chan struct{}, h *fuse.InHeader, a *attr.Attr) uint64 {
	size := f.exposed(a)
	e, own := f.errands.Load(h.Pid)
	if size == 0 || e.held != nil && e.held.Load() {
		return size
	}
	f.leaveTurn(cancel)
	file, err := f.kernel.openNode(h.NodeId)
	if err != nil {
		f.log.Debug("the kernel's size of a file is not known", "node", a.FID, "err", err)
		return 0
	}
	defer unix.Close(file)
	switch {
	case believes(file, size):
		f.c.Heard(a.FID, size)
	case own: // A READ waits for a smaller size, and a write may wait for its page.
		f.ignore(h.NodeId)
	default:
		f.raise(h, file, size)
	}
	return size
}

// believes reports whether the kernel believes a file to have size bytes at least.
func believes(file int, size uint64) bool {
	n, err := sizeOf(file, unix.AT_STATX_DONT_SYNC)
	return err == nil && n >= size
}

// raise waits until the kernel believes in size, for shortenWait at most: the lock may be a write's that waits for an OST, and then
// attributes are shut out.
func (f *FS) raise(h *fuse.InHeader, file int, size uint64) {
	var over <-chan struct{}
	own := false
	for began := time.Now(); !believes(file, size) && time.Since(began) < shortenWait; {
		if holds, known := holdsInode(h.Pid); holds || !known && time.Since(began) > writingWait {
			f.lengthen(h.NodeId, size)
			return
		}
		if !own {
			over, own = f.hold(h.NodeId, file, size)
		}
		select {
		case <-over:
			if own {
				return
			}
		case <-time.After(time.Millisecond):
		}
	}
}

// hold sends a thread for a node's lock, unless one is on its way; over is closed when that is back.
func (f *FS) hold(node uint64, file int, size uint64) (over chan struct{}, own bool) {
	over, had := f.holds.LoadOrStore(node, make(chan struct{}))
	if !had {
		f.goErrand(file, errand{size: size}, func(file int) {
			_ = unix.Removexattr("/proc/self/fd/"+strconv.Itoa(file), holdName)
			f.holds.Delete(node)
			close(over)
		})
	}
	return over, !had
}
