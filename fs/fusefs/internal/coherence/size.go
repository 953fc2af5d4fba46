package coherence

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// This file keeps the kernel's size (i_size) of an open file right while other clients can change the file's size.
//
// The kernel ignores the size in a reply, and the end that a short READ shows, if anything else has touched the inode since the request was made. It does
// not say so. Then lseek(SEEK_END) returns an old end, and a read shows the zeros that pad a short READ. So replies are not relied on: the kernel's
// size is read through a descriptor of this process, and set by the means of resize.go, before the reply is sent.
//
// Invariant: when the reply to a short READ is sent, the kernel's size is not behind the READ's end, and no older, larger size is on its way there.
// Invariant: a reply to an application changes the kernel's size of such a file only in syncLocked.
//
// A wait that expires here fails the request with EIO, or leaves a stat answered and the kernel without attributes.

const (
	// statWait is how long a stat waits for the kernel to take the size. A write that waits for an OST can hold the inode's lock for much longer.
	// The wait for readers does not count: see limitWait.
	statWait = time.Second
	// readWait is the same for a short READ, apart from the time that a truncate takes. It expires only after a truncate without a pause (truncate.go).
	readWait = 5 * time.Second
	// unlockedCutWait is how long the inode's lock is waited for after such a truncate, before the size is lowered without it.
	unlockedCutWait = time.Second
	// readAheadWait is readWait for read-ahead, whose failure costs nothing: the kernel asks again for the pages that it needs.
	readAheadWait = 100 * time.Millisecond
)

// sizes guards the kernel's sizes of open files.
type sizes struct {
	*mount
	kernel sizeKernel
	sizeTable
	inodeLocks inodeLocks
	truncates  truncateTable
	parts      appendedParts
}

// kernelSize is the size that the kernel has of an open file.
func (s *sizes) kernelSize(node uint64) (uint64, error) {
	st, err := s.kernel.stat(node)
	if err != nil {
		return 0, status.Errorf(status.IO, "the kernel's size of the file cannot be read: %v", err)
	}
	return st.Size, nil
}

// resizing is one attempt to give the kernel the size of a file.
type resizing struct {
	node uint64
	// size is the file's, and version is sizeTable.version from before it was fetched.
	size    uint64
	version uint32
	// lock is the inode's lock, which may not be granted; nil where no write(2) goes through the page cache, or the request's caller holds it.
	lock *inodeLock
	// refetch says that size is not to be used.
	refetch bool
	// raises counts the notifications that were sent.
	raises int
}

// syncAttr comes before the reply to a GETATTR or STATX of a file whose size is shared. The kernel asks by handle before it reads or seeks, and then
// uses its own size and not the reply's.
func (s *sizes) syncAttr(request Request, h *fuse.InHeader, r resizing, byHandle, pagedWriter bool) error {
	request.YieldReader()
	if same, err := s.sizeMatches(&r); same && err == nil {
		return nil
	}
	var ctx context.Context = request
	if !byHandle {
		limited, cancel := s.limitWait(ctx, r.node, statWait)
		defer cancel()
		ctx = limited
	}
	err := s.syncSizeFor(ctx, h, &r, pagedWriter)
	s.invalidateAttrs(h.NodeId)
	if err != nil && !byHandle {
		s.fallbacks[fallbackSizeDeferred].Inc()
		return nil
	}
	return err
}

// withholdSize makes the kernel ignore the size in a reply while a WRITE past the page cache is under way. The size may include the WRITE's bytes, and
// the cached last page has zeros in their place until the WRITE has dropped it. The kernel takes the size from the reply to the WRITE instead.
// Precondition: the size has been fetched.
func (s *sizes) withholdSize(node uint64) {
	if len(s.writes.uncached(node)) > 0 {
		s.invalidateAttrs(node)
	}
}

// showOwnGrowth gives a cached read the size after a WRITE of this mount that has been executed, and whose reply the kernel has yet to apply.
// Other mounts see those bytes already. The kernel may ignore the size in the GETATTR's reply: see withholdSize and admitGrowth.
func (s *sizes) showOwnGrowth(request Request, h *fuse.InHeader, r resizing, pagedWriter bool) {
	mayIgnoreReply := len(s.writes.uncached(r.node)) > 0 || s.readers.watches(r.node)
	if !mayIgnoreReply {
		return
	}
	if reads, _ := s.client.ReadsPages(s.FID(r.node)); !reads {
		return
	}
	if s.syncAttr(request, h, r, true, pagedWriter) != nil { // The read then ends where the file did before that write(2), which has not returned.
		s.fallbacks[fallbackSizeDeferred].Inc()
	}
}

// sizeMatches reports whether the kernel has the size already, and nobody is changing it.
func (s *sizes) sizeMatches(r *resizing) (bool, error) {
	quiet := s.quiet(r.node)
	have, err := s.kernelSize(r.node)
	if err != nil || !quiet || have != r.size {
		return false, err
	}
	s.client.Heard(s.FID(r.node), have)
	return true, nil
}

// guardLookup comes before a reply with attributes for which the kernel may hold a directory's lock. So it does not wait for the kernel to take the
// size, nor go through the node directory, whose lookup may need the lock of the root.
func (s *sizes) guardLookup(request Request, a *attr.Attr) {
	r := resizing{node: s.Node(a.FID), size: a.Size}
	if shared, _ := s.client.SharedSize(a.FID); !shared {
		s.withholdSize(r.node)
		return
	}
	request.YieldReader()
	same := false
	if s.features.has(featureFileHandles) {
		same, _ = s.sizeMatches(&r)
	}
	if !same {
		s.invalidateAttrs(r.node)
	}
}

// syncSizeFor is syncSize for a request whose caller may hold the inode's lock.
//
// A write(2) beyond the kernel's size first clears the cached bytes in between (see Pages.dropSpoiled). A larger size at that
// moment would show the zeros to readers.
func (s *sizes) syncSizeFor(ctx context.Context, h *fuse.InHeader, r *resizing, pagedWriter bool) error {
	if pagedWriter {
		l := s.inodeLocks.acquire(r.node)
		defer l.release()
		callerHolds, err := s.awaitInodeLock(ctx, l, h)
		if err != nil {
			return fmt.Errorf("the kernel's lock of the inode: %w", err)
		}
		r.lock = pick(callerHolds, nil, l)
	}
	return s.syncSize(ctx, r)
}

// syncSize gives the kernel a size that the file has had since r.version was taken.
func (s *sizes) syncSize(ctx context.Context, r *resizing) error {
	stuckSince := time.Now()
	for fetched := r.refetch; ; fetched = true {
		if err := pollUntil(ctx, func() bool { return !s.cutting(r.node) }); err != nil {
			return err
		}
		have, err := s.kernelSize(r.node)
		if err == nil && fetched { // After the kernel's size, so that a write of this mount in between does not look like a truncate.
			r.version = s.version(r.node)
			r.size, err = s.client.Size(ctx, s.FID(r.node))
		}
		switch {
		case err != nil || ctx.Err() != nil:
			return cmp.Or(err, ctx.Err())
		case have == r.size:
			return nil
		case have < r.size:
			if raised, err := s.raise(ctx, r); raised || err != nil {
				return err
			}
		case fetched:
			if err := s.lowerIfAllowed(ctx, r.node, r.lock, &stuckSince); err != nil {
				return err
			}
		}
	}
}

// syncLocked comes before a reply whose size the kernel always takes: to SETATTR, FALLOCATE and LINK, which hold the inode's lock, and to a CREATE that
// finds an open file. The change is done, so a failure here is not the request's: the reply then keeps the size that the kernel has, if that is known.
// The attributes are marked as not to be cached.
func (s *sizes) syncLocked(request Request, a *attr.Attr) {
	if shared, _ := s.client.SharedSize(a.FID); !shared {
		return
	}
	request.YieldReader()
	ctx, cancel := context.WithTimeout(s.life, statWait)
	defer cancel()
	node, size := s.Node(a.FID), a.Size
	// Beside the request, since the node directory's lookup may wait for the root, which the request may have locked.
	call := s.startCall(func() (err error) {
		if s.syncSize(ctx, &resizing{node: node, refetch: true}) != nil {
			s.fallbacks[fallbackSizeDeferred].Inc()
		}
		size, err = s.kernelSize(node)
		return err
	})
	select {
	case <-call.done:
		a.Size = pick(call.err == nil, size, a.Size)
	case <-time.After(2 * statWait):
	}
	a.Volatile = true
}

// endRead keeps the invariant for a READ that has n bytes of buf only. It returns how many the READ has in the end, since it may read them again.
func (s *sizes) endRead(request Request, h File, in *fuse.ReadIn, buf []byte, n int) (int, error) {
	request.YieldReader()
	ahead := uint64(in.Size) > pageSize()
	var ctx context.Context = request
	if ahead {
		limited, cancel := context.WithTimeout(request, readAheadWait)
		defer cancel()
		ctx = limited
	}
	pages := extent.Extent{Start: in.Offset, End: in.Offset + uint64(len(buf))}
	stuckSince := time.Now()
	for first := true; n < len(buf); first = false {
		fits, err := s.endsBy(ctx, in.NodeId, in.Offset+uint64(n))
		switch {
		case fits:
			return n, nil
		case err != nil:
		case first: // The file may have grown since it was read, so it is read again before the kernel's size is taken for too large.
		case time.Since(stuckSince) > readWait:
			err = context.DeadlineExceeded
		default:
			h.WaitWithPages(pages, func() { err = s.lowerForRead(ctx, in.NodeId, &stuckSince) })
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			s.fallbacks[fallbackReadRefused].Inc()
			// Nobody sees the error of read-ahead, so it is one that is not logged.
			return 0, status.Errorf(pick(ahead || request.Err() != nil, status.Interrupted, status.IO), "the kernel does not take the file's size: %v", err)
		}
		n, err = s.writes.readAfterOverwrites(request, h, in, buf)
		if err != nil {
			return 0, err
		}
	}
	return n, nil
}

func (s *sizes) lowerForRead(ctx context.Context, node uint64, stuckSince *time.Time) error {
	var l *inodeLock
	if _, pagedWriter := s.client.SharedSize(s.FID(node)); pagedWriter {
		l = s.inodeLocks.acquire(node)
		defer l.release()
	}
	return s.lowerIfAllowed(ctx, node, l, stuckSince)
}

// endsBy reports whether the kernel's size of a file is end or less, and stays so until the file grows.
func (s *sizes) endsBy(ctx context.Context, node, end uint64) (bool, error) {
	if err := s.awaitRaises(ctx, node, end); err != nil {
		return false, err
	}
	have, err := s.kernelSize(node)
	return err == nil && have <= end, err
}

// awaitRaises returns when no size beyond end that was fetched before the call can reach the kernel any more.
func (s *sizes) awaitRaises(ctx context.Context, node, end uint64) error {
	s.outdate(node)
	if !s.raisingBeyond(node, end) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readWait)
	defer cancel()
	return poll(ctx, nil, func() bool { return !s.raisingBeyond(node, end) })
}
