package osc

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/handover"
)

// loose bounds the reads and writes in flight that go under no lock of this client. Such a request may wait at the OST for who
// wants a lock of this client; a call that has that lock pinned and asks for another one must find a slot of the import all the same.
// It is no semaphore.Weighted, because the bound follows max_rpcs_in_flight while requests hold places, and a Weighted cannot be resized.
type loose struct {
	mu   sync.Mutex
	n    int           // guarded by mu
	most int           // guarded by mu
	wake handover.Cond // guarded by mu
}

// looseKept is how many slots are kept for enqueues, whose waits hold no slot.
const looseKept = 2

// limit sets the bound from the slots there are.
func (l *loose) limit(slots int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.most = max(1, slots-looseKept)
	l.wake.Broadcast()
}

// enter waits for a place. It allocates only when it has to wait.
func (l *loose) enter(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.n >= l.most {
		if err := l.wake.Wait(ctx, &l.mu); err != nil {
			return err
		}
	}
	l.n++
	return nil
}

func (l *loose) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.n--
	l.wake.Broadcast()
}

// doInTurn is doUnder for a request that its pacer has let pass.
func (c *OSC) doInTurn(ctx context.Context, remote uint64, r *rpc.Request) error {
	kind := c.figs.sizes.begin(r)
	defer c.figs.sizes.end(kind)
	r.UnderLock = remote != 0
	if remote != 0 || c.locks == nil {
		return c.do(ctx, r)
	}
	if err := c.loose.enter(ctx); err != nil {
		return err
	}
	defer c.loose.leave()
	err := c.do(ctx, r)
	if err == nil && r.Op == wire.OpWrite {
		for _, b := range r.Bulk {
			c.figs.looseWrite.Add(int64(len(b)))
		}
	} else if err == nil {
		c.figs.looseRead.Add(int64(r.N))
	}
	return err
}
