package coherence

import (
	"context"
	"slices"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
)

// writeTable has the WRITE requests in progress, by node.
type writeTable struct {
	shards [64]struct {
		mu sync.Mutex
		m  map[uint64][]*writing // guarded by mu
	}
}

// writing is a WRITE in progress. page is the offset of the page that the kernel may keep locked until the reply, -1 for none: a page that is
// partly written and was not cached. Such a page is always the last one of its request.
type writing struct {
	page, off, end int64
	// past says that the bytes go past the page cache, so that cached pages lack them until the WRITE has dropped those.
	past bool
	// mapped says that the bytes come from a shared mapping, and overwrites that they go past the page cache to a given offset: see overlap.go.
	mapped, overwrites bool
	overwrite
	// leaveOut has the bytes that a mapped WRITE does not write.
	leaveOut []extent.Extent
}

// begin records a WRITE, of which plan has the flags.
func (t *writeTable) begin(in *fuse.WriteIn, plan *WritePlan) *writing {
	end := in.Offset + uint64(in.Size)
	w := &writing{page: -1, off: int64(in.Offset), end: int64(end), mapped: plan.Mapped}
	w.past = !plan.Paged && !plan.Mapped
	w.overwrites = w.past && !plan.Append
	// A mapping's pages are valid, so a recall of their lock must wait for them.
	beginsInLastPage := in.Offset%pageSize() != 0 && in.Offset/pageSize() == (end-1)/pageSize()
	if plan.Paged && in.Size > 0 && (end%pageSize() != 0 || beginsInLastPage) {
		w.page = int64((end - 1) / pageSize() * pageSize())
	}
	s := &t.shards[in.NodeId%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.m == nil {
		s.m = make(map[uint64][]*writing)
	}
	for _, v := range s.m[in.NodeId] {
		w.meetLocked(v)
	}
	s.m[in.NodeId] = append(s.m[in.NodeId], w)
	return w
}

func (t *writeTable) end(node uint64, w *writing) {
	s := &t.shards[node%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.m[node] = slices.DeleteFunc(s.m[node], func(v *writing) bool { return v == w }); len(s.m[node]) == 0 {
		delete(s.m, node)
	}
}

// anyOf reports whether a WRITE of a node is under way for which is reports true.
func (t *writeTable) anyOf(node uint64, is func(*writing) bool) bool {
	s := &t.shards[node%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.m[node], is)
}

// uncached returns a node's WRITEs that go past the page cache.
func (t *writeTable) uncached(node uint64) (list []*writing) {
	s := &t.shards[node%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.m[node] {
		if w.past {
			list = append(list, w)
		}
	}
	return list
}

// awaitUncached waits until the WRITEs that uncached returns now have ended. The error is ctx's.
func (t *writeTable) awaitUncached(ctx context.Context, node uint64) error {
	return t.await(ctx, node, t.uncached(node))
}

// await waits until some WRITEs of a node have ended. The error is ctx's.
func (t *writeTable) await(ctx context.Context, node uint64, awaited []*writing) error {
	if len(awaited) == 0 {
		return nil
	}
	return pollUntil(ctx, func() bool {
		return !t.anyOf(node, func(w *writing) bool { return slices.Contains(awaited, w) })
	})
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

// overtake is called at the start and at the end of a READ into the page cache. The READ holds the locks of its pages, so no WRITE in progress does.
func (t *writeTable) overtake(in *fuse.ReadIn) {
	off, end := int64(in.Offset), int64(in.Offset)+int64(in.Size)
	s := &t.shards[in.NodeId%64]
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.m[in.NodeId] {
		if w.page >= off && w.page < end {
			w.page = -1
		}
	}
}
