package rpc

import (
	"cmp"
	"context"
	"sync"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/fair"
	"github.com/strakefs/strake/internal/base/handover"
)

// DefaultInFlightBytes is the default of SetInFlightBytes: eight full requests.
const DefaultInFlightBytes = 8 * wire.BulkMax

// byteLimit bounds the bulk of the requests that use one set of slots. Users take turns, and no request passes the one whose turn it is, so that
// small requests do not starve a large one.
type byteLimit struct {
	mu      sync.Mutex
	used    int64      // guarded by mu
	limit   int64      // at least wire.BulkMax; guarded by mu
	waiters fair.Queue // guarded by mu
}

func newByteLimit() *byteLimit { return &byteLimit{limit: DefaultInFlightBytes} }

// bulkCharge is what a request with n bytes of bulk counts for: the size of the buffer that a server takes for it.
func bulkCharge(n int) int64 { return int64(bufferClasses[classOf(n)]) }

// acquire takes n bytes, waiting for them until ctx ends (its error) or stop is closed (errClosed).
func (b *byteLimit) acquire(ctx context.Context, stop <-chan struct{}, n int64) error {
	if b.try(n) {
		return nil
	}
	handover.WillWait(ctx)
	flow := fair.FlowOf(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	w := b.waiters.Push(flow, n)
	b.serveLocked()
	if _, ok := b.waiters.Wait(w, &b.mu, ctx.Done(), stop); ok {
		return nil
	}
	b.serveLocked()
	return cmp.Or(ctx.Err(), errClosed)
}

// try takes n bytes if they are free and nobody waits.
func (b *byteLimit) try(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiters.Len() > 0 || b.used+n > b.limit {
		return false
	}
	b.used += n
	return true
}

// release gives n bytes back. It never waits.
func (b *byteLimit) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	b.serveLocked()
}

// serveLocked hands free bytes to waiters.
func (b *byteLimit) serveLocked() {
	for b.waiters.Len() > 0 && b.used+b.waiters.Next() <= b.limit {
		b.used += b.waiters.Next()
		b.waiters.Grant(0)
	}
}

// InFlightBytes is the limit of SetInFlightBytes.
func (i *Import) InFlightBytes() int64 {
	b := i.reads.bytes
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.limit
}

// SetInFlightBytes bounds the bulk of the reads and writes that Do has under way with Request.UnderLock, and as much again of the others.
// Precondition: n >= wire.BulkMax.
func (i *Import) SetInFlightBytes(n int64) {
	for _, b := range [...]*byteLimit{i.reads.bytes, i.mods.bytes} {
		b.mu.Lock()
		b.limit = n
		b.serveLocked()
		b.mu.Unlock()
	}
}
