package kernelcache

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// This file keeps the rule of readers.go for readers whose threads cannot be seen. Those use the page cache only before Linux 6.6.
//
// A notification drops a page even if a reader has it. POSIX_FADV_DONTNEED evicts only a page that nobody has. So the last page is evicted instead of
// dropped, and its absence proves that no reader is left who could show its zeros.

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
	file := p.readers.of(node)
	if page <= off-pageSize || end >= 0 && page >= end || slices.Contains(locked, page) || file.lastPageStays.Load() {
		return 0, false
	}
	err = p.withFile(node, unix.O_RDONLY, &internalReplies{paged: true}, func(fd int) error { return evict(p.life, fd, page) })
	if errors.Is(err, context.DeadlineExceeded) { // Most likely it is mapped, so later drops do not wait again.
		p.fallbacks[fallbackThreadNotRun].Inc()
		file.lastPageStays.Store(true)
	}
	return page, err == nil
}

// evict returns when a page is not in the cache. fd is a handle through the page cache whose READs fail.
func evict(ctx context.Context, fd int, page int64) error {
	if err := unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM); err != nil { // Read-ahead would lock other pages.
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, strangerWait)
	defer cancel()
	var failure error
	err := pollUntil(ctx, func() bool {
		failure = unix.Fadvise(fd, page, pageSize, unix.FADV_DONTNEED)
		if failure != nil {
			return true
		}
		n, err := unix.Pread(fd, make([]byte, 1), page)
		if n == 0 {
			failure = errors.New("the file has shrunk")
		} else if err != nil && !errors.Is(err, unix.EIO) {
			failure = err
		}
		return n != 1
	})
	return errors.Join(err, failure)
}
