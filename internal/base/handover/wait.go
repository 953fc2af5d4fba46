package handover

import (
	"context"
	"sync"
)

// Await announces a wait, and blocks until ch delivers or is closed, or until ctx ends. The error is ctx's.
func Await[T any](ctx context.Context, ch <-chan T) error {
	WillWait(ctx)
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Wake leaves a token in a channel of capacity 1, unless one is there. It does not block.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Cond is a condition variable whose waits are announced and end with a context. It allocates only when somebody waits. The zero value is ready.
// Precondition: every method is called with the mutex held that guards the condition.
type Cond struct{ next chan struct{} }

// Wait releases mu until the next Broadcast or the end of ctx, whose error it returns. mu is held again in both cases.
func (c *Cond) Wait(ctx context.Context, mu *sync.Mutex) error {
	next := c.Next()
	mu.Unlock()
	defer mu.Lock()
	return Await(ctx, next)
}

// Next returns a channel that the next Broadcast closes.
func (c *Cond) Next() <-chan struct{} {
	if c.next == nil {
		c.next = make(chan struct{})
	}
	return c.next
}

// Broadcast ends all waits.
func (c *Cond) Broadcast() {
	if c.next != nil {
		close(c.next)
		c.next = nil
	}
}
