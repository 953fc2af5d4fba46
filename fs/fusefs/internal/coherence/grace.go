package coherence

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file keeps the rule of admit.go for readers whose threads cannot be seen, where an eviction (evict.go) gives no proof.
//
// A last page with zeros behind the end may leave the cache while a reader has it: it is mapped, so that only a drop removes it, or it is read just
// before the kernel cuts its cache. Nothing tells when that reader is done. So the next growth holds new reads back, and gives it graceTime.

// graceTime is how long a reader that cannot be seen is given to get a processor.
const graceTime = 2 * time.Second

// paddedPage is what is known of one file's cached page with zeros behind the end. At first there may be one. Safe for concurrent use.
type paddedPage struct {
	mu sync.Mutex
	// fills counts the READs that have made such a page. guarded by mu
	fills uint64
	// absent says that the cache has none. guarded by mu
	absent bool
	// removals counts the drops and cuts under way. guarded by mu
	removals int
	// lostAt is when a reader may last have been left with such a page. guarded by mu
	lostAt time.Time
}

// fill comes before the reply to a short READ. doomed says that the kernel is going to remove its pages by itself.
func (p *paddedPage) fill(doomed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fills++
	p.absent = false
	if doomed || p.removals > 0 {
		p.lostAt = time.Now()
	}
}

// beginProof comes before a look at the cache. proven is called if the look has found no such page.
func (p *paddedPage) beginProof() (proven func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fills := p.fills
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.absent = p.absent || p.fills == fills
	}
}

// addRemovals is called with 1 before a drop or cut, and with -1 after it.
func (p *paddedPage) addRemovals(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removals += n
	if !p.absent {
		p.lostAt = time.Now()
	}
}

// noteKernelDrop comes before a WRITE whose pages the kernel has removed, even from a reader that had them.
func (p *paddedPage) noteKernelDrop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.fills > 0 && !p.absent {
		p.lostAt = time.Now()
	}
}

// mayBeHeld reports whether a reader may have such a page that has left the cache.
func (p *paddedPage) mayBeHeld() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	wasRemoved := p.removals > 0 && !p.absent
	return wasRemoved || time.Since(p.lostAt) < graceTime
}

// unseenKernel is what unseenReaders needs of the kernel. Its functions take a node.
type unseenKernel struct {
	size            func(node uint64) (uint64, error)
	invalidateAttrs func(node uint64)
	lockInode       func(node uint64) *inodeLock
	// readsPages reports whether a handle of the file reads through the page cache.
	readsPages func(node uint64) bool
	// startEviction begins to evict the last page. The channel is closed at the end.
	startEviction func(node uint64) <-chan struct{}
}

// unseenReaders protects the readers of a mount whose threads cannot be observed. Safe for concurrent use.
type unseenReaders struct {
	// exist says that such a thread may read through the page cache.
	exist   atomic.Bool
	readers *readerTable
	kernel  unseenKernel
	// graces counts the waits of graceTime, and wait has the goroutines that the mount waits for at its end.
	graces *stats.Tally
	wait   *sync.WaitGroup
}

// holdReads makes the next reads of a file wait at their GETATTR, until release. Readers in a tight loop would always have the last page.
func (u *unseenReaders) holdReads(node uint64) (release func()) {
	holds := &u.readers.of(node).eviction.holds
	holds.Add(1)
	u.kernel.invalidateAttrs(node)
	return func() { holds.Add(-1) }
}

// notePadding comes before the reply to a READ that has n bytes only. cutting says that the kernel is cutting the file's cache.
func (u *unseenReaders) notePadding(in *fuse.ReadIn, n uint64, cutting bool) {
	if u.exist.Load() {
		beyondLastPage := pageEnd(n) < uint64(in.Size)
		u.readers.of(in.NodeId).padded.fill(beyondLastPage || cutting)
	}
}

// admitGrowth comes before the kernel gets a larger size. beforeWait is called if it has to ask the kernel. The error is ctx's.
func (u *unseenReaders) admitGrowth(ctx context.Context, g growth, beforeWait func()) error {
	if !u.exist.Load() {
		return nil
	}
	f, known := u.readers.byNode.Load(g.node)
	if !known || !f.padded.mayBeHeld() {
		return nil
	}
	beforeWait()
	have, err := u.kernel.size(g.node)
	if err == nil && have >= g.to {
		return nil
	}
	u.graces.Inc()
	release := u.holdReads(g.node)
	defer release()
	handover.WillWait(ctx)
	select {
	case <-time.After(graceTime):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// guardCut comes before a truncate of this mount, after whose reply the kernel removes the last page by itself. It evicts that page first, and
// holds reads back until releaseReads. endCut is called when the kernel is done. Both are nil if the file has no readers that cannot be seen.
func (u *unseenReaders) guardCut(request Request, node uint64) (releaseReads, endCut func()) {
	if !u.exist.Load() || !u.kernel.readsPages(node) {
		return nil, nil
	}
	request.YieldReader()
	releaseReads = u.holdReads(node)
	select {
	case <-u.kernel.startEviction(node):
	case <-time.After(evictWait): // The eviction may wait for the page of a READ that waits for this truncate.
	}
	padded := &u.readers.of(node).padded
	padded.addRemovals(1)
	return releaseReads, func() { padded.addRemovals(-1) }
}

// guardTruncate is guardCut for a SETATTR. replying is called before the reply.
func (u *unseenReaders) guardTruncate(request Request, node uint64) (replying func()) {
	releaseReads, endCut := u.guardCut(request, node)
	if endCut == nil {
		return func() {}
	}
	return func() {
		l := u.kernel.lockInode(node) // The kernel holds that lock until it has cut its cache.
		l.release()
		u.wait.Go(func() {
			select {
			case <-l.granted:
			case <-time.After(lockWait): // An lseek(2) may have got the lock first, and be held back.
			}
			releaseReads()
			<-l.granted
			endCut()
		})
	}
}

// guardTruncatingOpen is guardCut for an OPEN with O_TRUNC. The kernel holds no lock from the reply to its cut, so the cut is given graceTime.
func (u *unseenReaders) guardTruncatingOpen(request Request, node uint64) (replying func()) {
	releaseReads, endCut := u.guardCut(request, node)
	if endCut == nil {
		return func() {}
	}
	return func() {
		releaseReads()
		time.AfterFunc(graceTime, endCut)
	}
}
