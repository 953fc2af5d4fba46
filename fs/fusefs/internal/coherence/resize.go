package coherence

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
	"golang.org/x/sys/unix"
)

// This file changes the kernel's size of an open file; size.go says when.
//
// The size is raised by a notification, which the kernel always takes and which clears nothing. It is lowered by a stat of this process, whose GETATTR
// gets the smaller size. After that reply the kernel cuts its cache: it zeroes the rest of the page where the file now ends, once it has that page's lock.
// By then the page may hold what another client has appended since. So the page is dropped after the cut.
//
// Invariant: the size is not raised while a cut is under way.

// sizeKernel is the means to read and change the kernel's size of an open file, and to evict its last page.
type sizeKernel interface {
	// stat returns the attributes that the kernel has cached, without a request.
	stat(node uint64) (unix.Statx_t, error)
	// raise makes the size at least size.
	raise(node, size uint64) error
	// refresh makes the kernel send a GETATTR, which replies answers, and returns when the kernel has applied the reply.
	refresh(node uint64, replies *internalReplies) error
	// evict removes a page from the cache unless somebody has it. found says that it was there, if e asks for that.
	evict(e pageEviction) (found bool, err error)
}

// mountedKernel is the sizeKernel of a real mount.
type mountedKernel struct{ m *mount }

func (k mountedKernel) stat(node uint64) (unix.Statx_t, error) { return k.m.statFile(node) }

func (k mountedKernel) raise(node, size uint64) error { return k.m.conn.raiseSize(node, size) }

func (k mountedKernel) refresh(node uint64, replies *internalReplies) error {
	return k.m.withFile(node, unix.O_PATH, replies, func(fd int) error {
		return unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_SIZE, new(unix.Statx_t))
	})
}

// sizeTable has the changes of the kernel's sizes that are under way. Safe for concurrent use.
type sizeTable struct {
	// versions change, by slotOf the node, when sizes that were fetched before may be too large.
	versions [1 << 12]atomic.Uint32
	// count is len(byNode), so that a WRITE needs no lock to find nothing.
	count  atomic.Int32
	mu     sync.Mutex
	byNode map[uint64][]*sizeChange // guarded by mu
}

// sizeChange is one such change. Its fields are guarded by the table's mutex.
type sizeChange struct {
	// raisesTo is the size of a notification, 0 for none.
	raisesTo uint64
	// admits says that a growth is waiting for the readers of the file's end.
	admits bool
	// cuts says that the kernel may have cached zeros in place of the file's bytes until the change ends.
	cuts bool
	// lock is the inode's lock that a cut has asked for, and cutsTo the size in the cut's reply to the kernel. Both are set with that reply.
	// The cut is a user of the lock until the change ends.
	lock   *inodeLock
	cutsTo uint64
	// paused says that the inode's lock is held until the kernel has the size after another client's truncate.
	paused bool
	// cleared is what a cut without the inode's lock may have zeroed under a write(2), between its copy into the page and its WRITE.
	cleared extent.Extent
	// late is where the kernel may still write mapped pages back whose extent lock has gone.
	late extent.Extent
}

func (t *sizeTable) version(node uint64) uint32 { return t.versions[slotOf(node)].Load() }

// outdate keeps the sizes that were fetched until now from being given to the kernel.
func (t *sizeTable) outdate(node uint64) { t.versions[slotOf(node)].Add(1) }

// begin enters a change.
func (t *sizeTable) begin(node uint64, c sizeChange) *sizeChange {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byNode == nil {
		t.byNode = make(map[uint64][]*sizeChange)
	}
	t.byNode[node] = append(t.byNode[node], &c)
	t.count.Store(int32(len(t.byNode)))
	return &c
}

// end takes a change out, if it is still there.
func (t *sizeTable) end(node uint64, c *sizeChange) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byNode[node] = slices.DeleteFunc(t.byNode[node], func(d *sizeChange) bool { return d == c }); len(t.byNode[node]) == 0 {
		delete(t.byNode, node)
	}
	t.count.Store(int32(len(t.byNode)))
}

func (t *sizeTable) any(node uint64, is func(*sizeChange) bool) bool {
	if t.count.Load() == 0 {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.byNode[node], is)
}

func (t *sizeTable) cutting(node uint64) bool {
	return t.any(node, func(c *sizeChange) bool { return c.cuts })
}

// offerLock lets READs use the inode's lock of a cut to size. l may be nil.
func (t *sizeTable) offerLock(cut *sizeChange, l *inodeLock, size uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cut.lock = l
	cut.cutsTo = size
}

// shareLockOfCut returns the inode's lock if a cut holds it whose size the kernel has taken, and else nil. The caller releases the lock.
// A cut whose reply the kernel has ignored waits for no page, and more attempts beside it would make the kernel ignore those too.
func (t *sizeTable) shareLockOfCut(node, kernelSize uint64) *inodeLock {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.byNode[node] {
		if c.lock != nil && c.lock.held() && kernelSize <= c.cutsTo {
			c.lock.share()
			return c.lock
		}
	}
	return nil
}

func (t *sizeTable) admitting(node uint64) bool {
	return t.any(node, func(c *sizeChange) bool { return c.admits })
}

func (t *sizeTable) paused(node uint64) bool {
	return t.any(node, func(c *sizeChange) bool { return c.paused })
}

func (t *sizeTable) raisingBeyond(node, end uint64) bool {
	return t.any(node, func(c *sizeChange) bool { return c.raisesTo > end })
}

func (t *sizeTable) quiet(node uint64) bool { return !t.cutting(node) && !t.raisingBeyond(node, 0) }

// mayBeCleared reports whether a paged WRITE has only zeros where a cut may have cleared its page.
func (t *sizeTable) mayBeCleared(node, off uint64, data []byte) bool {
	return t.any(node, func(c *sizeChange) bool {
		e := c.cleared.Intersect(extent.Extent{Start: off, End: off + uint64(len(data))})
		return !e.Empty() && !slices.ContainsFunc(data[e.Start-off:e.End-off], func(b byte) bool { return b != 0 })
	})
}

// isLate reports whether a WRITE of mapped pages comes after their extent lock has gone.
func (t *sizeTable) isLate(node uint64, e extent.Extent) bool {
	return t.any(node, func(c *sizeChange) bool { return !c.late.Empty() && c.late.Overlaps(e) })
}

// raisesMax bounds the notifications for one request. One is undone only by a truncate of this mount at the same moment.
const raisesMax = 16

// raise makes the kernel's size r.size at least. It reports false if that size has to be fetched again.
func (s *sizes) raise(ctx context.Context, r *resizing) (bool, error) {
	node, size := r.node, r.size
	if err := s.writes.awaitUncached(ctx, node); err != nil { // The size may include their bytes: see withholdSize.
		return false, err
	}
	if s.cutting(node) { // The cut has yet to wake the readers that wait for a page behind the end.
		return false, nil
	}
	if err := s.admitGrowth(ctx, growth{node: node, to: size}, func() {}); err != nil {
		return false, err
	}
	change := s.begin(node, sizeChange{raisesTo: size})
	if s.version(node) != r.version || s.cutting(node) {
		s.end(node, change)
		return false, nil
	}
	call := s.startCall(func() error {
		defer s.end(node, change)
		defer s.client.Resized(s.FID(node)) // Before the change ends, so that appendsFor sees one of the two.
		return s.kernel.raise(node, size)
	})
	// The kernel sets the size and then waits for the last page, which a READ may hold that waits for this change to end.
	err := poll(ctx, call.done, func() bool {
		have, _ := s.kernelSize(node)
		return have >= size && s.blocked(call)
	})
	if err != nil {
		return false, err
	}
	s.client.Resized(s.FID(node))
	s.end(node, change)
	if closed(call.done) && call.err != nil {
		return false, call.err
	}
	have, err := s.kernelSize(node)
	if r.raises++; err == nil && have < size && r.raises > raisesMax {
		return false, status.Errorf(status.IO, "the kernel does not take a larger size from a notification")
	}
	return have >= size, err
}

// lower tries once to lower the kernel's size to the file's. It does not wait for the cut, which may wait for the page of a READ that calls this.
// l is the inode's lock, nil if none is needed.
func (s *sizes) lower(ctx context.Context, node uint64, l *inodeLock) error {
	cut := s.begin(node, sizeChange{cuts: true})
	s.outdate(node)
	s.parts.forgetNode(node)
	if l != nil {
		l.share()
	}
	deadline, bounded := ctx.Deadline()
	if !bounded { // The inode's lock must not stay held for an OST that is down.
		deadline = time.Now().Add(readWait)
	}
	var replied atomic.Pointer[uint64]
	var unlocked atomic.Pointer[sizeChange]
	e := &internalReplies{getattr: func(r Request, h *fuse.InHeader, out *fuse.AttrOut) error {
		r.YieldReader()
		limited, cancel := context.WithDeadline(r, deadline)
		defer cancel()
		lowered, err := s.loweredAttr(limited, h, &out.Attr)
		if lowered {
			size := out.Size
			s.offerLock(cut, l, size)
			if l != nil && !l.held() {
				s.fallbacks[fallbackInodeLockBusy].Inc()
				unlocked.Store(s.begin(node, sizeChange{cleared: extent.Extent{Start: size, End: pageEnd(size)}}))
			}
			replied.Store(&size)
		}
		return err
	}}
	stat := s.startCall(func() error { return s.kernel.refresh(node, e) })
	s.wait.Go(func() {
		<-stat.done
		if size := replied.Load(); size != nil && *size%pageSize() != 0 {
			endDrop := s.readers.beginDrop(node)
			_ = s.conn.invalidate(node, int64(*size), 1)
			endDrop()
		}
		s.client.Resized(s.FID(node))
		s.end(node, cut)
		if c := unlocked.Load(); c != nil {
			<-l.granted // Each write(2) that may have met the cut has ended.
			s.end(node, c)
		}
		if l != nil {
			l.release()
		}
	})
	err := poll(ctx, stat.done, func() bool {
		size := replied.Load()
		have, err := s.kernelSize(node)
		return size != nil && err == nil && have <= *size
	})
	if err == nil && closed(stat.done) {
		return stat.err
	}
	return err
}

// loweredAttr gives the attributes that the kernel has of a file, with the file's size if that is smaller. It does not ask the MDT, which may be away.
func (s *sizes) loweredAttr(ctx context.Context, h *fuse.InHeader, out *fuse.Attr) (lowered bool, err error) {
	st, err := s.kernel.stat(h.NodeId)
	if err != nil {
		return false, err
	}
	size, err := s.client.Size(ctx, s.FID(h.NodeId))
	*out = fuse.Attr{
		Ino: h.NodeId, Size: min(size, st.Size), Blocks: st.Blocks, Mode: uint32(st.Mode), Nlink: st.Nlink, Blksize: BlockSize,
		Atime: uint64(st.Atime.Sec), Mtime: uint64(st.Mtime.Sec), Ctime: uint64(st.Ctime.Sec),
		Atimensec: st.Atime.Nsec, Mtimensec: st.Mtime.Nsec, Ctimensec: st.Ctime.Nsec, Owner: fuse.Owner{Uid: st.Uid, Gid: st.Gid},
	}
	return err == nil && size < st.Size, err
}

// pageEnd rounds an offset up to a page boundary.
func pageEnd(off uint64) uint64 { return (off + pageSize() - 1) / pageSize() * pageSize() }
