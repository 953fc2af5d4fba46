package rpc

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/handover"
)

// DefaultInFlightBytes is the default of SetInFlightBytes: eight full requests.
const DefaultInFlightBytes = 8 * wire.BulkMax

// byteLimit bounds the bulk of the requests that use one set of slots. Waiters are served in turn, so that small requests do not starve
// a large one. It is no semaphore.Weighted, which cannot be resized and allocates for each wait.
type byteLimit struct {
	// turn is full while a waiter is the first in line. Only that one waits for changed, which holds one token.
	turn, changed chan struct{}

	mu      sync.Mutex
	used    int64 // guarded by mu
	limit   int64 // at least wire.BulkMax; guarded by mu
	waiters int   // guarded by mu
}

func newByteLimit() *byteLimit {
	return &byteLimit{turn: make(chan struct{}, 1), changed: make(chan struct{}, 1), limit: DefaultInFlightBytes}
}

// bulkCharge is what a request with n bytes of bulk counts for: the size of the buffer that a server takes for it.
func bulkCharge(n int) int64 { return int64(bufferClasses[classOf(n)]) }

// acquire takes n bytes, waiting for them until ctx ends (its error) or stop is closed (errClosed).
func (b *byteLimit) acquire(ctx context.Context, stop <-chan struct{}, n int64) error {
	if b.takeOrQueue(n) {
		return nil
	}
	defer b.leaveQueue()
	handover.WillWait(ctx)
	select {
	case b.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-stop:
		return errClosed
	}
	defer func() { <-b.turn }()
	for !b.take(n) {
		select {
		case <-b.changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-stop:
			return errClosed
		}
	}
	return nil
}

// takeOrQueue takes n bytes if they are free and nobody waits. Otherwise it counts the caller as a waiter.
func (b *byteLimit) takeOrQueue(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiters > 0 || b.used+n > b.limit {
		b.waiters++
		return false
	}
	b.used += n
	return true
}

func (b *byteLimit) take(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n > b.limit {
		return false
	}
	b.used += n
	return true
}

func (b *byteLimit) leaveQueue() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiters--
}

// release gives n bytes back. It never waits.
func (b *byteLimit) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	if b.waiters > 0 {
		handover.Wake(b.changed)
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
		b.mu.Unlock()
		handover.Wake(b.changed)
	}
}
