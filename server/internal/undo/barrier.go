package undo

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
)

// barrier holds new changes back during a cut. They have their extent locks by then, so no lock is recalled.
type barrier struct {
	mu      sync.Mutex
	running int      // guarded by mu
	closure *closure // nil while the barrier is open; guarded by mu
}

// closure is one time that the barrier is closed.
type closure struct {
	drained chan struct{} // closed when no change runs
	opened  chan struct{}
	expiry  *time.Timer
}

var errNotDrained = status.Errorf(status.Again, "its running writes have not ended in time")

// enter waits until the barrier is open, which it is within a closure's time. leave must follow.
func (b *barrier) enter(e *env.Env) {
	b.mu.Lock()
	for b.closure != nil {
		opened := b.closure.opened
		b.mu.Unlock()
		e.WillWait()
		<-opened
		b.mu.Lock()
	}
	b.running++
	b.mu.Unlock()
}

func (b *barrier) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running--
	if b.running == 0 && b.closure != nil {
		close(b.closure.drained)
	}
}

// close closes the barrier for at most a time, and calls fn at a moment when no change runs. It ends an earlier closure.
// fn must not wait.
func (b *barrier) close(ctx context.Context, most time.Duration, fn func() error) (*closure, error) {
	c := &closure{drained: make(chan struct{}), opened: make(chan struct{})}
	b.mu.Lock()
	b.openLocked(b.closure)
	b.closure = c
	c.expiry = time.AfterFunc(most, func() { b.open(c) })
	if b.running == 0 {
		close(c.drained)
	}
	b.mu.Unlock()
	select {
	case <-c.drained:
	case <-c.opened:
	case <-ctx.Done():
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	err := error(errNotDrained)
	if b.closure == c && b.running == 0 {
		err = fn()
	}
	if err != nil {
		b.openLocked(c)
		return nil, err
	}
	return c, nil
}

// open ends a closure, and reports whether it has lasted until now.
func (b *barrier) open(c *closure) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.openLocked(c)
}

func (b *barrier) openLocked(c *closure) bool {
	if c == nil || b.closure != c {
		return false
	}
	b.closure = nil
	c.expiry.Stop()
	close(c.opened)
	return true
}
