package fusefs

import (
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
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
	pageSize      = 4096
)

// writeTable knows the WRITE requests under way by node.
type writeTable struct {
	shards [64]struct {
		mu sync.Mutex
		m  map[uint64][]*writing // guarded by mu
	}
}

// writing is a WRITE under way. page is the offset of the page that the kernel may have locked until the answer, -1 for
// none: one that is written in part and was not in its cache. The kernel ends a request with such a page.
type writing struct {
	page, off, end int64
}

// begin notes a WRITE. Of one past the cache (direct), as those of O_APPEND are, the kernel has no page locked.
func (t *writeTable) begin(in *fuse.WriteIn, direct bool) *writing {
	end := in.Offset + uint64(in.Size)
	w := &writing{page: -1, off: int64(in.Offset), end: int64(end)}
	if !direct && in.Size > 0 && (end%pageSize != 0 || in.Offset%pageSize != 0 && in.Offset/pageSize == (end-1)/pageSize) {
		w.page = int64((end - 1) / pageSize * pageSize)
	}
	s := &t.shards[in.NodeId%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.m == nil {
		s.m = make(map[uint64][]*writing)
	}
	s.m[in.NodeId] = append(s.m[in.NodeId], w)
	return w
}

func (t *writeTable) end(node uint64, w *writing) {
	s := &t.shards[node%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.m[node]
	for i, v := range list {
		if v == w {
			list[i] = list[len(list)-1]
			list[len(list)-1] = nil
			list = list[:len(list)-1]
			break
		}
	}
	if len(list) == 0 {
		delete(s.m, node)
		return
	}
	s.m[node] = list
}

// any reports whether a WRITE of a node is under way.
func (t *writeTable) any(node uint64) bool {
	s := &t.shards[node%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.m[node]) > 0
}

// pages are the offsets of pages that the kernel may have locked for a WRITE, in ascending order.
func (t *writeTable) pages(node uint64) []int64 {
	s := &t.shards[node%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []int64
	for _, w := range s.m[node] {
		if w.page >= 0 {
			out = append(out, w.page)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// DropPages implements client.Kernel. It waits for reads of the pages under way, but not for writes: they may wait for the
// lock that the pages lie under. What a write under way keeps locked is a page that nobody can read: written in part, and
// not filled from the file. But the same write does not lock a page that is filled, and which of the two it is only the kernel
// knows: so these pages are dropped too, and waited for as long as that takes when nobody has them locked.
//
// Nor does it wait long during a truncate, which may wait for the lock too: dirty pages of a mapping leave only when that is answered. Their WRITE is
// refused then if another client may have written there.
func (f *FS) DropPages(g fid.FID, off, n uint64) {
	node, mappable := f.number(g), f.c.Mappable(g)
	from, end := int64(off), pick(n == 0, -1, int64(off+n))
	drop := func(locked []int64) <-chan struct{} {
		over := f.dropAround(node, from, end, locked)
		f.dropWriting(node, from, end, locked, pick(mappable, launderWait, 0))
		if !mappable || f.features.has(featureWritebackWait) {
			return over
		}
		written := make(chan struct{})
		f.wait.Go(func() {
			defer close(written)
			<-over
			for f.awaitWriteback(node, from, end) != nil && f.c.Mappable(g) && f.life.Err() == nil {
				time.Sleep(launderWait) // Without proof the lock stays, until the file is closed or the OST evicts this mount.
			}
		})
		return written
	}
	locked := f.writes.pages(node)
	over := drop(locked)
	limit := time.NewTicker(dropWait)
	defer limit.Stop()
	for stuck := 0; stuck < truncateWaits; {
		select {
		case <-over:
			// A reader that waited for the last page may still be about to use it, with a size that is raised by then.
			f.shortReads.await(f.proc, func(r pendingReply) bool { return r.node == node })
			return
		case <-limit.C:
		}
		if _, ok := f.truncating.Load(node); ok && mappable {
			stuck++
		}
		// A write that came since may be in the way: then around it, too.
		if now := f.writes.pages(node); !slices.Equal(now, locked) {
			locked = now
			over = drop(locked)
		}
	}
	f.fallbacks[fallbackPagesLate].Inc()
	late := f.sizes.begin(node, sizeChange{late: extent.Extent{Start: off, End: pick(n == 0, extent.EOF, off+n)}})
	f.wait.Go(func() {
		<-over
		f.sizes.end(node, late)
	})
}

// dropWriting drops those of the pages of writes under way that lie between off and end (-1: all). It goes on without one whose drop is blocked, for
// patience at least: the kernel has that page locked, and not valid, until the write is answered.
func (f *FS) dropWriting(node uint64, off, end int64, pages []int64, patience time.Duration) {
	for _, p := range pages {
		if p <= off-pageSize || end >= 0 && p >= end {
			continue
		}
		if !f.awaitCall(f.startCall(func() error { return f.kernel.invalidate(node, p, pageSize) }), patience) {
			f.fallbacks[fallbackPageLocked].Inc()
		}
	}
}

// dropAround drops the pages from off to end (-1: all) but for those locked, in a goroutine; the channel is closed at the end.
func (f *FS) dropAround(node uint64, off, end int64, locked []int64) <-chan struct{} {
	over := make(chan struct{})
	f.wait.Go(func() {
		defer close(over)
		for _, p := range locked {
			if p <= off-pageSize || end >= 0 && p >= end {
				continue
			}
			if p > off {
				_ = f.kernel.invalidate(node, off, p-off)
			}
			off = p + pageSize
			if off < 0 || end >= 0 && off >= end { // The last possible page ends at 2^63.
				return
			}
		}
		n := int64(0)
		if end >= 0 {
			n = end - off
		}
		_ = f.kernel.invalidate(node, off, n)
	})
	return over
}

// DropWritten implements client.Kernel.
func (f *FS) DropWritten(g fid.FID, off, n uint64) {
	node := f.number(g)
	<-f.dropAround(node, int64(off), int64(off+n), f.writes.pages(node))
}

// dropForWrite drops pages that hold wrong bytes because of a WRITE that is not answered yet. If the caller is killed first the drop goes on, and the
// kernel's size is not raised until it has ended.
func (f *FS) dropForWrite(ctx *requestContext, node uint64, e extent.Extent) {
	if e.Empty() {
		return
	}
	f.leaveTurn(ctx.cancel)
	locked := f.writes.pages(node)
	over := f.dropAround(node, int64(e.Start), int64(e.End), locked)
	f.dropWriting(node, int64(e.Start), int64(e.End), locked, 0)
	select {
	case <-over:
	case <-ctx.Done():
		cut := f.sizes.begin(node, sizeChange{cuts: true})
		f.wait.Go(func() {
			<-over
			f.sizes.end(node, cut)
		})
	}
}
