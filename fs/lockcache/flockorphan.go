package lockcache

import (
	"context"
	"sync"

	"github.com/strakefs/strake/internal/base/handover"
)

// orphanedFlocks are the withdrawals and unlocks whose callers were killed while the server was away. Later flock requests wait for
// them: the unlock at a close must follow a grant that came too late, and the kernel gives a dead owner's number to a new one.
type orphanedFlocks struct {
	mu sync.Mutex
	// last is closed when all of them have ended. It is nil before the first. guarded by mu
	last chan struct{}
}

// await waits for those that exist now.
func (o *orphanedFlocks) await(ctx context.Context) error {
	o.mu.Lock()
	last := o.last
	o.mu.Unlock()
	if last == nil {
		return nil
	}
	select {
	case <-last:
		return nil
	default:
		return handover.Await(ctx, last)
	}
}

// orphan runs finish after the earlier orphans, unless the cache is closed. finish must end with the cache.
func (c *Cache) orphan(finish func()) {
	o, done := &c.orphans, make(chan struct{})
	o.mu.Lock()
	before := o.last
	o.last = done
	o.mu.Unlock()
	started := c.spawn(func() {
		defer close(done)
		if before != nil {
			<-before
		}
		finish()
	})
	if !started {
		close(done)
	}
}
