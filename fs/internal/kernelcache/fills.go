package kernelcache

import (
	"context"
	"slices"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// fillTable has the READs into the page cache whose reply the kernel does not have yet. Each keeps its pages locked. Safe for concurrent use.
type fillTable struct {
	shards [64]fillShard
}

type fillShard struct {
	mu    sync.Mutex
	fills []fill // guarded by mu
}

type fill struct {
	unique, node, off, end uint64
}

func (t *fillTable) shard(node uint64) *fillShard { return &t.shards[node%uint64(len(t.shards))] }

func (t *fillTable) begin(in *fuse.ReadIn) {
	s := t.shard(in.NodeId)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fills = append(s.fills, fill{in.Unique, in.NodeId, in.Offset, in.Offset + uint64(in.Size)})
}

// replied is called after the reply to any request was written.
func (t *fillTable) replied(h *fuse.InHeader) {
	if h.Opcode != opRead {
		return
	}
	s := t.shard(h.NodeId)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fills = slices.DeleteFunc(s.fills, func(f fill) bool { return f.unique == h.Unique })
}

// any reports whether a READ of a node has no reply yet.
func (t *fillTable) any(node uint64) bool {
	s := t.shard(node)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.fills, func(f fill) bool { return f.node == node })
}

// await waits for the replies to the READs that cover a page now, or until ctx ends or needless reports true.
func (t *fillTable) await(ctx context.Context, node, page uint64, needless func() bool) {
	s := t.shard(node)
	s.mu.Lock()
	awaited := slices.DeleteFunc(slices.Clone(s.fills), func(f fill) bool { return f.node != node || page < f.off || page >= f.end })
	s.mu.Unlock()
	for _, f := range awaited {
		_ = pollUntil(ctx, func() bool {
			if needless() {
				return true
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			return !slices.Contains(s.fills, f)
		})
	}
}
