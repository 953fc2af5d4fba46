package coherence

import (
	"context"
	"slices"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/internal/procfs"
)

// readTable has the READs into the page cache that may still keep their pages locked. The kernel unlocks the pages of read-ahead when it gets the
// reply. The page of a READ of one page is unlocked later, by the reading thread. Safe for concurrent use.
type readTable struct {
	// shards has the READs without a reply, by node.
	shards [64]readShard
	// onePage has the READs of one page until their thread is past the reply.
	onePage replyTable
}

type readShard struct {
	mu      sync.Mutex
	reads   []pendingRead  // guarded by mu
	watches []*unreadPages // guarded by mu
}

// unreadPages is the part of a range of one node for which no READ has begun since readTable.watch.
type unreadPages struct {
	node uint64
	rest []extent.Extent // guarded by the mutex of the node's shard
}

type pendingRead struct {
	unique, node, off, end uint64
}

func (t *readTable) shard(node uint64) *readShard { return &t.shards[node%uint64(len(t.shards))] }

// begin records a READ whose handler has started.
func (t *readTable) begin(in *fuse.ReadIn) {
	s := t.shard(in.NodeId)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads = append(s.reads, pendingRead{in.Unique, in.NodeId, in.Offset, in.Offset + uint64(in.Size)})
	for _, w := range s.watches {
		if w.node == in.NodeId {
			w.remove(extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)})
		}
	}
}

func (w *unreadPages) remove(read extent.Extent) {
	var rest []extent.Extent
	for _, e := range w.rest {
		rest = append(rest, without(e, []extent.Extent{read})...)
	}
	w.rest = rest
}

// watch follows the READs of a range that begin from now on, until end is called. unread returns the parts that none of them has covered.
func (t *readTable) watch(node uint64, e extent.Extent) (unread func() []extent.Extent, end func()) {
	s := t.shard(node)
	w := &unreadPages{node: node, rest: []extent.Extent{e}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches = append(s.watches, w)
	unread = func() []extent.Extent {
		s.mu.Lock()
		defer s.mu.Unlock()
		return w.rest
	}
	end = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.watches = slices.DeleteFunc(s.watches, func(other *unreadPages) bool { return other == w })
	}
	return unread, end
}

// served records a READ whose handler waits for nothing more. Precondition: its thread can be observed.
func (t *readTable) served(in *fuse.ReadIn) {
	if uint64(in.Size) == pageSize() {
		t.onePage.expect(&in.InHeader, in.NodeId, false)
	}
}

// received is called for each request that arrives.
func (t *readTable) received(h *fuse.InHeader) { t.onePage.received(h) }

// replied is called after the reply to any request was written.
func (t *readTable) replied(h *fuse.InHeader) {
	if h.Opcode != opRead {
		return
	}
	t.onePage.replied(h)
	s := t.shard(h.NodeId)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads = slices.DeleteFunc(s.reads, func(r pendingRead) bool { return r.unique == h.Unique })
}

// sweep forgets the READs whose thread is past the reply.
func (t *readTable) sweep(proc *procfs.FS) { t.onePage.sweep(proc) }

// unanswered reports whether a READ of some of a node's bytes has no reply yet.
func (t *readTable) unanswered(node uint64, e extent.Extent) bool {
	s := t.shard(node)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.reads, func(r pendingRead) bool { return r.node == node && r.off < e.End && e.Start < r.end })
}

// await waits until the READs that cover a page now have unlocked it. It stops waiting for a reply when ctx ends or needless reports true.
func (t *readTable) await(ctx context.Context, proc *procfs.FS, node, page uint64, needless func() bool) {
	s := t.shard(node)
	s.mu.Lock()
	awaited := slices.DeleteFunc(slices.Clone(s.reads), func(r pendingRead) bool { return r.node != node || page < r.off || page >= r.end })
	s.mu.Unlock()
	for _, r := range awaited {
		_ = pollUntil(ctx, func() bool {
			if needless() {
				return true
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			return !slices.Contains(s.reads, r)
		})
	}
	t.onePage.await(proc, func(r pendingReply) bool { return r.node == node })
}
