package lov

import (
	"context"
	"math"

	"github.com/strakefs/strake/internal/base/handover"
	"golang.org/x/sync/semaphore"
)

// gate admits many calls that share a file's bytes, or one that has them alone. Unlike a sync.RWMutex it gives up when ctx ends. Calls are
// admitted in order of arrival, so one that waits to be alone keeps later ones out. Another goroutine may leave than the one that entered.
type gate struct{ sem semaphore.Weighted }

// gateWeight is the whole gate; a call that shares it takes 1.
const gateWeight = math.MaxInt32

func newGate() gate { return gate{sem: *semaphore.NewWeighted(gateWeight)} }

// share enters beside others, until leave.
func (g *gate) share(ctx context.Context) error { return g.acquire(ctx, 1) }

func (g *gate) leave() { g.sem.Release(1) }

// own enters alone, until disown.
func (g *gate) own(ctx context.Context) error { return g.acquire(ctx, gateWeight) }

func (g *gate) disown() { g.sem.Release(gateWeight) }

// acquire allocates and looks at ctx only when it has to wait.
func (g *gate) acquire(ctx context.Context, weight int64) error {
	if g.sem.TryAcquire(weight) {
		return nil
	}
	handover.WillWait(ctx)
	return g.sem.Acquire(ctx, weight)
}
