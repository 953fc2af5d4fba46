package kernelcache

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// This file keeps the rule of admit.go for readers whose threads cannot be seen. Before Linux 6.6 those have to use the page cache.
//
// A notification drops a page even if a reader has it. POSIX_FADV_DONTNEED evicts only a page that nobody has. So the last page is evicted instead of
// dropped. That proves nothing about a page which the kernel has removed by itself, as it does for a truncate.

// evictWait bounds an eviction. A page that is mapped, or lies in a pipe, cannot be evicted.
const evictWait = 2 * time.Second

var errWriteHasPage = errors.New("a WRITE keeps the page in use")

// eviction is the state of one file's evictions. Safe for concurrent use.
type eviction struct {
	running atomic.Int32
	// failedAt is the kernel's size at which an eviction has run out of time. It is not tried again at that size.
	failedAt atomic.Uint64
}

// awaitEviction holds a read back at its GETATTR while the last page is being evicted. Readers in a tight loop would always have that page.
func (t *readerTable) awaitEviction(request Request, node uint64) {
	f, ok := t.byNode.Load(node)
	if !ok || f.eviction.running.Load() == 0 {
		return
	}
	request.YieldReader()
	ctx, cancel := context.WithTimeout(request, evictWait)
	defer cancel()
	_ = pollUntil(ctx, func() bool { return f.eviction.running.Load() == 0 }) // The wait only helps the eviction.
}

// evictLastPage evicts a file's last page if it has zeros behind the end, lies between off and end (-1: all), and is not among the locked ones.
// It reports the page if it is gone. Otherwise the caller drops it.
func (p *Pages) evictLastPage(node uint64, off, end int64, locked []int64) (page int64, gone bool) {
	if !p.hasUnseenReaders.Load() {
		return 0, false
	}
	if reads, _ := p.client.ReadsPages(p.FID(node)); !reads {
		return 0, false
	}
	size, err := p.sizes.kernelSize(node)
	if err != nil || size%pageSize == 0 {
		return 0, false
	}
	page = int64(size - size%pageSize)
	state := &p.readers.of(node).eviction
	if !pageWithin(page, off, end) || slices.Contains(locked, page) || state.failedAt.Load() == size {
		return 0, false
	}
	state.running.Add(1)
	defer state.running.Add(-1)
	p.conn.beginDrop(node)
	defer p.conn.endDrop(node)
	p.invalidateAttrs(node) // So that the next reads come to awaitEviction.
	beingWritten := func() bool {
		return p.writes.anyOf(node, func(w *writing) bool { return !w.past && w.off < page+pageSize && w.end > page })
	}
	err = p.withFile(node, unix.O_RDONLY, &internalReplies{paged: true}, func(fd int) error { return evict(p.life, fd, page, beingWritten) })
	if errors.Is(err, context.DeadlineExceeded) {
		p.fallbacks[fallbackThreadNotRun].Inc()
		state.failedAt.Store(size)
	}
	return page, err == nil
}

// evict returns nil when a page is not in the cache. fd is a handle through the page cache whose READs fail.
func evict(ctx context.Context, fd int, page int64, beingWritten func() bool) error {
	if err := unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM); err != nil { // Read-ahead would lock other pages.
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, evictWait)
	defer cancel()
	var failure error
	err := pollUntil(ctx, func() bool {
		if beingWritten() {
			failure = errWriteHasPage
			return true
		}
		var cached bool
		cached, failure = tryEvict(fd, page)
		return !cached
	})
	return errors.Join(err, failure)
}

// tryEvict evicts a page unless somebody has it, and reports whether it is still cached.
func tryEvict(fd int, page int64) (cached bool, err error) {
	if err := unix.Fadvise(fd, page, pageSize, unix.FADV_DONTNEED); err != nil {
		return false, err
	}
	n, err := unix.Pread(fd, make([]byte, 1), page)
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
