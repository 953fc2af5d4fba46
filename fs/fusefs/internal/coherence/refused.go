package coherence

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file drops mapped pages whose WRITE has failed. The kernel takes them for clean afterwards, and would go on showing bytes that the file does
// not have. The drop waits for the reply to that WRITE, so it runs in the background, and the file's next OPEN, FSYNC or FLUSH waits for it.
// The system call that reports the error sends none of these, and may return first.

// refusedPages has the drops that are under way, by node. Each channel is closed when its drop has ended. Safe for concurrent use.
type refusedPages struct {
	// count is the number of drops, so that a request needs no lock to find none.
	count  atomic.Int32
	mu     sync.Mutex
	byNode map[uint64][]<-chan struct{} // guarded by mu
}

func (t *refusedPages) add(node uint64, over <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byNode == nil {
		t.byNode = make(map[uint64][]<-chan struct{})
	}
	t.byNode[node] = append(t.byNode[node], over)
	t.count.Add(1)
}

func (t *refusedPages) remove(node uint64, over <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byNode[node] = slices.DeleteFunc(t.byNode[node], func(c <-chan struct{}) bool { return c == over })
	if len(t.byNode[node]) == 0 {
		delete(t.byNode, node)
	}
	t.count.Add(-1)
}

func (t *refusedPages) of(node uint64) []<-chan struct{} {
	if t.count.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.byNode[node])
}

// dropRefused begins to drop the pages of a mapped WRITE that is going to fail.
func (p *Pages) dropRefused(node uint64, e extent.Extent) {
	if e.Empty() {
		return
	}
	over := p.dropAround(node, int64(e.Start), int64(e.End), nil)
	p.refused.add(node, over)
	p.wait.Go(func() {
		<-over
		p.refused.remove(node, over)
	})
}

// AwaitRefused waits until the kernel has dropped a file's mapped pages whose WRITE has failed so far, or until ctx ends.
func (p *Pages) AwaitRefused(ctx context.Context, node uint64) {
	for _, over := range p.refused.of(node) {
		handover.WillWait(ctx)
		select {
		case <-over:
		case <-ctx.Done():
			return
		}
	}
}
