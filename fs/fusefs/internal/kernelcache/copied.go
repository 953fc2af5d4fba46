package kernelcache

import (
	"context"
	"slices"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/internal/procfs"
	"golang.org/x/sys/unix"
)

// This file keeps a READ of the last page from putting zeros where a write(2) has already copied its bytes.
//
// A recall can drop a page between that copy and the execution of the WRITE, and a READ would refill it with the old end. Dropping the page again
// does not help a reader that has it and sleeps on the write's locked last page: that reader is not runnable, so the growth does not wait for
// it (admit.go), and it wakes to the new size. So the READ waits until no write(2) is between the two steps.

// copiedWrite is the search for a write(2) that has copied bytes into pages which a READ has locked since.
type copiedWrite struct {
	node   uint64
	pages  extent.Extent
	writes *writeTable
	proc   *procfs.FS
	// lock is the inode's lock, which every write(2) holds. heldForTruncate reports whether it is held for a truncate instead.
	lock            *inodeLock
	heldForTruncate func() bool
}

// awaitCopiedWrite comes before a READ into the page cache of a file that other clients write. The error is the request's.
func (s *sizes) awaitCopiedWrite(request Request, h File, in *fuse.ReadIn) error {
	node, pages := in.NodeId, extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)}
	if _, pagedWriter := s.client.SharedSize(s.FID(node)); !pagedWriter {
		return nil
	}
	request.YieldReader()
	if have, err := s.kernelSize(node); err == nil && have >= pages.End { // The READ can be short only after a cut, which needs the inode's lock.
		return nil
	}
	search := copiedWrite{node: node, pages: pages, writes: &s.writes, proc: s.proc, lock: s.inodeLocks.acquire(node)}
	defer search.lock.release()
	search.heldForTruncate = func() bool { return s.truncates.ownOf(node) != nil || s.paused(node) }
	var err error
	h.WaitWithPages(pages, func() { err = search.await(request) })
	return err
}

// settled reports whether the holder of the inode's lock is known to have no bytes for the pages that a READ would miss.
func (c *copiedWrite) settled() bool {
	return closed(c.lock.granted) || c.heldForTruncate() || c.writes.anyOf(c.node, func(w *writing) bool {
		return !w.mapped && (w.past || w.executed.Load() || !w.bytes().Overlaps(c.pages))
	})
}

// await waits until that is so, or until the holder is shown to be blocked, as on one of the pages. The error is ctx's.
func (c *copiedWrite) await(ctx context.Context) error {
	settled, err := c.awaitWrite(ctx)
	if settled || err != nil {
		return err
	}
	self := uint32(unix.Gettid())
	writers := map[uint32]*threadRun{}
	for _, thread := range slices.DeleteFunc(c.proc.BusyThreads(), func(thread uint32) bool { return thread == self }) {
		if c.proc.MayHaveOpen(thread, c.node) {
			writers[thread] = new(threadRun)
		}
	}
	err = pollUntil(ctx, func() bool {
		for thread, run := range writers {
			if run.observe(c.proc.State(thread)) {
				delete(writers, thread)
			}
		}
		return len(writers) == 0 || c.settled()
	})
	if err != nil {
		return err
	}
	_, err = c.awaitWrite(ctx)
	return err
}

// awaitWrite waits until the search is settled, and gives up when no WRITE has come for lockWait.
func (c *copiedWrite) awaitWrite(ctx context.Context) (settled bool, err error) {
	lastSeen := time.Now()
	err = poll(ctx, c.lock.granted, func() bool {
		if c.writes.anyOf(c.node, func(w *writing) bool { return !w.mapped }) {
			lastSeen = time.Now()
		}
		settled = c.settled()
		return settled || time.Since(lastSeen) > lockWait
	})
	return settled || closed(c.lock.granted), err
}
