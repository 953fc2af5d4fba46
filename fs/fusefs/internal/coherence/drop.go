package coherence

import (
	"context"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

// This file drops the kernel's pages.

const (
	// dropWait is how often a drop that waits looks at what holds it up.
	dropWait = 5 * time.Millisecond
	// launderWait is how long a drop that is blocked on a page may be waiting for the page's own write-back, whose WRITE has not been read yet.
	launderWait = 20 * time.Millisecond
	// truncateWaits is how many times dropWait pages are waited for during a truncate, before they are taken for dirty ones of a mapping.
	truncateWaits = 100
	// unexplainedWaits is how many of those waits may pass without a READ of the pages. After one more, the truncate does not wait for other writers to pause.
	unexplainedWaits = truncateWaits / 5
)

// dropStall counts how long a drop has waited during a truncate of this mount, in units of dropWait.
type dropStall struct{ waits, unexplained int }

// wait counts one wait. reading says that a READ has locked some of the pages, which explains the wait without any dirty page.
func (s *dropStall) wait(reading bool) {
	s.waits++
	if !reading {
		s.unexplained++
	}
}

// suspectsDirtyPage reports whether the truncate seems to hold a mapped page back.
func (s *dropStall) suspectsDirtyPage() bool { return s.unexplained > unexplainedWaits }

func (s *dropStall) expired() bool { return s.waits >= truncateWaits }

// Drop drops n bytes of a file's pages from off on, 0 for all, for a lock recall. It waits for READs of those pages, but not for WRITEs, which may be
// waiting for the lock that is recalled. A page that the kernel keeps locked for a WRITE is partly written and not valid, so nobody can read it. The
// kernel does not lock such a page if it is valid, and does not tell which case it is: so the page is dropped too, unless that drop blocks.
//
// Drop does not wait long during a truncate either, which may also need the lock: dirty mapped pages leave only after its reply. Their WRITE is then
// refused if another client may have written there.
func (p *Pages) Drop(g fid.FID, off, n uint64) {
	node, mappable := p.Node(g), p.client.Mappable(g)
	from, end := int64(off), pick(n == 0, -1, int64(off+n))
	recalled := extent.Extent{Start: off, End: pick(n == 0, extent.EOF, off+n)}
	drop := func(locked []int64) <-chan struct{} {
		over := p.dropAround(node, from, end, locked)
		p.dropWriting(node, from, end, locked, pick(mappable, launderWait, 0))
		if !mappable || p.features.has(featureWritebackWait) {
			return over
		}
		written := make(chan struct{})
		p.wait.Go(func() {
			defer close(written)
			<-over
			ranges := func() []extent.Extent { return []extent.Extent{recalled} }
			for p.awaitWriteback(node, ranges) != nil && p.client.Mappable(g) && p.life.Err() == nil {
				time.Sleep(launderWait) // Without proof the lock stays, until the file is closed or the OST evicts this mount.
			}
		})
		return written
	}
	locked := p.writes.pages(node)
	over := drop(locked)
	limit := time.Tick(dropWait)
	for stall := (dropStall{}); !stall.expired(); {
		select {
		case <-over:
			return
		case <-limit:
		}
		if own := p.sizes.truncates.ownOf(node); own != nil && mappable {
			stall.wait(p.reads.unanswered(node, recalled))
			if stall.suspectsDirtyPage() {
				own.blocksRecall.Store(true)
			}
		}
		// A WRITE that has arrived since may block the drop, so drop around its page too.
		if now := p.writes.pages(node); !slices.Equal(now, locked) {
			locked = now
			over = drop(locked)
		}
	}
	p.fallbacks[fallbackPagesLate].Inc()
	late := p.sizes.begin(node, sizeChange{late: recalled})
	p.wait.Go(func() {
		<-over
		p.sizes.end(node, late)
	})
}

// pageWithin reports whether a page has bytes between off and end (-1: all).
func pageWithin(page, off, end int64) bool {
	return page > off-int64(pageSize()) && (end < 0 || page < end)
}

// dropWriting drops those of the pages of writes under way that lie between off and end (-1: all). It goes on without one whose drop is blocked, for
// patience at least: the kernel has that page locked, and not valid, until the reply to the WRITE.
func (p *Pages) dropWriting(node uint64, off, end int64, pages []int64, patience time.Duration) {
	for _, page := range pages {
		if !pageWithin(page, off, end) {
			continue
		}
		drop := p.startCall(func() error {
			defer p.readers.beginDrop(node)()
			return p.conn.invalidate(node, page, int64(pageSize()))
		})
		if !p.awaitCall(drop, patience) {
			p.fallbacks[fallbackPageLocked].Inc()
		}
	}
}

// dropAround drops the pages from off to end (-1: all) but for those locked, in a goroutine; the channel is closed at the end.
func (p *Pages) dropAround(node uint64, off, end int64, locked []int64) <-chan struct{} {
	over := make(chan struct{})
	p.wait.Go(func() {
		defer close(over)
		switch last, fate := p.evictLastPage(node, off, end, locked); fate {
		case lastPageEvicted:
			locked = append(slices.Clone(locked), last)
			slices.Sort(locked)
		case lastPageInUse:
			defer p.readers.beginDrop(node)()
		}
		for _, page := range locked {
			if !pageWithin(page, off, end) {
				continue
			}
			if page > off {
				_ = p.conn.invalidate(node, off, page-off)
			}
			off = page + int64(pageSize())
			isEmpty := end >= 0 && off >= end
			if off < 0 || isEmpty { // The last possible page ends at 2^63.
				return
			}
		}
		n := int64(0)
		if end >= 0 {
			n = end - off
		}
		_ = p.conn.invalidate(node, off, n)
	})
	return over
}

// DropWritten drops the pages of n bytes at off that a request has just written past the page cache. It waits for READs that may have older bytes.
func (p *Pages) DropWritten(g fid.FID, off, n uint64) {
	node, written := p.Node(g), extent.Extent{Start: off, End: off + n}
	if p.features.has(featureWritebackWait) || !p.client.Mappable(g) {
		p.dropAll(node, written)
		return
	}
	// A copy of a page with the old bytes must arrive while the write is under way: see overlap.go. The kernel sends a READ of a page only
	// after the replies to its copies, so a page that is read again needs no wait. It must get none: stores can make new copies without end.
	unread, end := p.reads.watch(node, written) // Before the drop, which the READ can follow at once.
	defer end()
	p.dropAll(node, written)
	_ = p.awaitWriteback(node, unread) // It fails when the mount cannot be reached, which is logged at the start.
}

// dropAll drops the pages of bytes that have been written, but for those whose READ waits for a lock.
func (p *Pages) dropAll(node uint64, written extent.Extent) {
	for rest := []extent.Extent{written}; len(rest) > 0; {
		e := rest[0]
		over := p.dropAround(node, int64(e.Start), int64(e.End), p.writes.pages(node))
		again, _ := p.awaitDrop(context.Background(), node, e, over) // That context does not end.
		rest = append(rest[1:], again...)
	}
}

// awaitDrop waits until over is closed, which ends a drop of the pages of e after a write. The error is ctx's.
//
// It does not wait for a READ that waits for a lock: that READ will find the new bytes, and the lock's next holder may be waiting for the write, which
// can keep the end of the file locked. It returns the other parts of e then, which have to be dropped again.
func (p *Pages) awaitDrop(ctx context.Context, node uint64, e extent.Extent, over <-chan struct{}) (again []extent.Extent, err error) {
	err = poll(ctx, over, func() bool {
		waiting := p.client.WaitingPages(p.FID(node))
		if !slices.ContainsFunc(waiting, e.Overlaps) {
			return false
		}
		again = without(e, waiting)
		return true
	})
	return again, err
}

// dropForWrite drops pages that hold wrong bytes because of a WRITE that has no reply yet. If the caller is killed first the drop goes on, and the
// kernel's size is not raised until it has ended.
func (p *Pages) dropForWrite(ctx Request, node uint64, e extent.Extent) {
	if e.Empty() {
		return
	}
	ctx.YieldReader()
	locked := p.writes.pages(node)
	over := p.dropAround(node, int64(e.Start), int64(e.End), locked)
	for _, page := range locked { // A drop that is blocked by a READ of older bytes must not be taken for one that this WRITE blocks.
		if bytes := (extent.Extent{Start: uint64(page), End: uint64(page) + pageSize()}); e.Overlaps(bytes) {
			waitsForLock := func() bool { return slices.ContainsFunc(p.client.WaitingPages(p.FID(node)), bytes.Overlaps) }
			p.reads.await(ctx, p.proc, node, uint64(page), waitsForLock)
		}
	}
	p.dropWriting(node, int64(e.Start), int64(e.End), locked, 0)
	again, err := p.awaitDrop(ctx, node, e, over)
	for _, part := range again {
		p.dropForWrite(ctx, node, part)
	}
	if err != nil {
		cut := p.sizes.begin(node, sizeChange{cuts: true})
		p.wait.Go(func() {
			again, _ := p.awaitDrop(context.Background(), node, e, over) // That context does not end.
			for _, part := range again {
				p.dropAll(node, part)
			}
			p.sizes.end(node, cut)
		})
	}
}
