package coherence

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// This file keeps the rule of admit.go for readers that no request names: those in splice(2) or sendfile(2), and those
// whose threads cannot be seen, which before Linux 6.6 have to use the page cache.
//
// A notification drops a page even if a reader has it. POSIX_FADV_DONTNEED evicts only a page that nobody has. So the
// last page is evicted instead of dropped. Where that fails, the next growth lists the busy threads again, and waits
// for those that cannot be seen (grace.go). It also lists them if the kernel has removed the page first (lastpage.go).

// evictWait bounds an eviction for readers that cannot be seen. A page that is mapped, or lies in a pipe, cannot be evicted.
const evictWait = 200 * time.Millisecond

var errPageInUse = errors.New("the page is in use")

// lastPageFate is what evictLastPage has done.
type lastPageFate uint8

const (
	// lastPageUnaffected says that the drop takes no page with zeros behind the end from any reader.
	lastPageUnaffected lastPageFate = iota
	// lastPageEvicted says that the page is gone, and that no reader has it, or else that the next growth lists the busy threads.
	lastPageEvicted
	// lastPageInUse says that the page has to be dropped, and that a reader may keep it.
	lastPageInUse
)

// eviction is the state of one file's evictions. Safe for concurrent use.
type eviction struct {
	// holds counts the reasons to hold reads back.
	holds atomic.Int32
	// failedAt is the kernel's size at which an eviction has run out of time. It is not tried again at that size.
	failedAt atomic.Uint64
}

// awaitRelease comes before a GETATTR by handle is served, and waits while reads are held back.
func (t *readerTable) awaitRelease(request Request, node uint64) {
	f, ok := t.byNode.Load(node)
	if !ok || f.eviction.holds.Load() == 0 {
		return
	}
	request.YieldReader()
	// An lseek(2) holds the inode's lock during its GETATTR, and guardTruncate may be waiting for that lock.
	ctx, cancel := context.WithTimeout(request, graceTime)
	defer cancel()
	_ = pollUntil(ctx, func() bool { return f.eviction.holds.Load() == 0 }) // The read goes on in either case.
}

// evictLastPage evicts a file's last page if it has zeros behind the end, lies between off and end (-1: all), and is not
// among the locked ones.
func (p *Pages) evictLastPage(node uint64, off, end int64, locked []int64) (page int64, fate lastPageFate) {
	f, known := p.readers.byNode.Load(node)
	insists := p.unseen.exist.Load()
	if !insists && (!known || !f.isComplete()) { // The next growth lists the busy threads in any case.
		return 0, lastPageInUse
	}
	if reads, _ := p.client.ReadsPages(p.FID(node)); !reads {
		return 0, lastPageUnaffected
	}
	f = p.readers.of(node)
	proven := f.padded.beginProof()
	size, err := p.sizes.kernelSize(node)
	if err != nil {
		return 0, lastPageInUse
	}
	page = int64(size - size%pageSize())
	if size%pageSize() == 0 {
		proven()
		return 0, lastPageUnaffected
	}
	if !pageWithin(page, off, end) {
		return 0, lastPageUnaffected
	}
	if slices.Contains(locked, page) || f.eviction.failedAt.Load() == size {
		return 0, lastPageInUse
	}
	p.conn.beginDrop(node)
	defer p.conn.endDrop(node)
	if insists {
		release := p.unseen.holdReads(node)
		defer release()
	}
	expected, evicted := f.beginEviction(uint64(page))
	found, err := p.sizes.kernel.evict(pageEviction{node: node, page: page, insists: insists, looksFirst: expected})
	if errors.Is(err, context.DeadlineExceeded) {
		f.eviction.failedAt.Store(size)
	}
	if err != nil {
		return page, lastPageInUse
	}
	proven()
	evicted(found)
	return page, lastPageEvicted
}

// pageEviction is the eviction of one page.
type pageEviction struct {
	node uint64
	page int64
	// insists says that it is tried for evictWait, and not just once. looksFirst asks whether the page was in the cache.
	insists, looksFirst bool
}

func (k mountedKernel) evict(e pageEviction) (found bool, err error) {
	m := k.m
	// Where a handle past the page cache can be mapped, cachestat(2) exists. A handle through the page cache must not
	// be opened there: the open waits for parallel direct writes, which may be waiting for this drop.
	paged := !m.features.has(featureDirectMmap)
	result := make(chan error, 2)
	m.wait.Go(func() {
		result <- m.withFile(e.node, unix.O_RDONLY, &internalReplies{paged: paged}, func(fd int) (err error) {
			found, err = e.run(m.life, cachedPage{fd: fd, offset: e.page, paged: paged}, &m.writes)
			result <- err // Before the close, which waits for the inode's lock before Linux 5.16.
			return nil
		})
	})
	err = <-result
	return found, err
}

// run returns nil when the page is not in the cache. found says that it was there before the last try.
func (e pageEviction) run(ctx context.Context, page cachedPage, writes *writeTable) (found bool, err error) {
	hasPage := func(w *writing) bool { return !w.past && w.off < e.page+int64(pageSize()) && w.end > e.page }
	ctx, cancel := context.WithTimeout(ctx, evictWait)
	defer cancel()
	var failure error
	err = pollUntil(ctx, func() bool {
		if writes.anyOf(e.node, hasPage) {
			failure = errPageInUse
			return true
		}
		if e.looksFirst {
			found, failure = page.present()
			if failure != nil {
				return true
			}
		}
		failure = page.tryEvict()
		return !e.insists || !errors.Is(failure, errPageInUse)
	})
	return found, errors.Join(err, failure)
}

// cachedPage is a page of an open file. paged says that fd reads through the page cache, and that its READs fail.
type cachedPage struct {
	fd     int
	offset int64
	paged  bool
}

// tryEvict evicts the page, or fails with errPageInUse.
func (c cachedPage) tryEvict() error {
	if err := unix.Fadvise(c.fd, c.offset, int64(pageSize()), unix.FADV_DONTNEED); err != nil {
		return err
	}
	present, err := c.present()
	if present {
		return errPageInUse
	}
	return err
}

// present reports whether the page is in the cache.
func (c cachedPage) present() (bool, error) {
	if !c.paged {
		var pages unix.Cachestat_t
		err := unix.Cachestat(uint(c.fd), &unix.CachestatRange{Off: uint64(c.offset), Len: pageSize()}, &pages, 0)
		return err == nil && pages.Cache > 0, err
	}
	if err := unix.Fadvise(c.fd, 0, 0, unix.FADV_RANDOM); err != nil { // Read-ahead would lock other pages.
		return false, err
	}
	n, err := unix.Pread(c.fd, make([]byte, 1), c.offset)
	switch {
	case errors.Is(err, unix.EIO): // The kernel has sent a READ for it.
		return false, nil
	case err != nil:
		return false, err
	case n == 0:
		return false, errors.New("the file has shrunk")
	}
	return true, nil
}
