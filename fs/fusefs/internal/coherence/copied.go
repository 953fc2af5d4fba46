package coherence

import (
	"context"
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

// hostThreads is what the search needs of procfs.FS.
type hostThreads interface {
	BusyThreads() []uint32
	State(thread uint32) procfs.ThreadState
	MayHaveOpen(thread uint32, inode uint64) bool
}

// copiedWrite is the search for a write(2) that has copied bytes into pages which a READ has locked since.
type copiedWrite struct {
	node   uint64
	pages  extent.Extent
	writes *writeTable
	proc   hostThreads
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
	if err := c.awaitBusyThreads(ctx); err != nil {
		return err
	}
	_, err = c.awaitWrite(ctx)
	return err
}

// starvedAfter is how long a busy thread has to get a processor before its descriptors are listed.
const starvedAfter = 100 * time.Millisecond

// awaitBusyThreads waits until each busy thread of the host has run or is shown not to have the file open, or until the search is settled.
// A server has thousands of descriptors, so each look lists those of one thread at most. The other threads run meanwhile.
func (c *copiedWrite) awaitBusyThreads(ctx context.Context) error {
	type suspect struct {
		threadRun
		mayHaveFile bool
	}
	suspects := map[uint32]*suspect{}
	for _, thread := range c.proc.BusyThreads() {
		suspects[thread] = new(suspect)
	}
	delete(suspects, uint32(unix.Gettid()))
	began := time.Now()
	return pollUntil(ctx, func() bool {
		mayList := time.Since(began) >= starvedAfter
		for thread, s := range suspects {
			if s.observe(c.proc.State(thread)) {
				delete(suspects, thread)
			} else if mayList && !s.mayHaveFile {
				mayList = false
				if s.mayHaveFile = c.proc.MayHaveOpen(thread, c.node); !s.mayHaveFile {
					delete(suspects, thread)
				}
			}
		}
		return len(suspects) == 0 || c.settled()
	})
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
