package process

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/snapshots"
)

// snapshotHealthKept is how long the health of the snapshots is used before it is read anew.
const snapshotHealthKept = time.Second

// snapshotHealth caches the health of the snapshots, so that a report never waits for the MDT's disk.
type snapshotHealth struct {
	mu      sync.Mutex
	last    *health.Snapshots // guarded by mu
	readAt  time.Time         // guarded by mu
	reading bool              // guarded by mu
}

// snapshotReader is server.Node.Snapshots.
type snapshotReader func(context.Context, snapshots.Order) (snapshots.Status, error)

// get returns what was read last, or nil. It has that read anew in the background.
func (h *snapshotHealth) get(tasks *admin.Tasks, read snapshotReader) *health.Snapshots {
	h.mu.Lock() // Held across the start, so that refresh cannot clear reading before it is set.
	defer h.mu.Unlock()
	if !h.reading && time.Since(h.readAt) >= snapshotHealthKept {
		h.reading = tasks.Go(func(ctx context.Context) { h.refresh(ctx, read) })
	}
	return h.last
}

// refresh keeps nothing after an error: other findings cover an MDT that cannot be read.
func (h *snapshotHealth) refresh(ctx context.Context, read snapshotReader) {
	st, err := read(ctx, snapshots.Order{Verb: snapshots.Peek})
	h.mu.Lock()
	defer h.mu.Unlock()
	h.reading = false
	h.readAt = time.Now()
	h.last = nil
	if err == nil {
		h.last = health.SnapshotsOf(&st)
	}
}
