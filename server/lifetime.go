package server

import (
	"context"
	"sync"
)

// lifetime has the context and the goroutines of a node, or of one start of a target.
type lifetime struct {
	ctx       context.Context // ends with end
	wait      sync.WaitGroup
	scrubbing sync.WaitGroup // those that end before the targets stop

	mu     sync.Mutex
	cancel context.CancelFunc // called under mu
}

func (l *lifetime) begin() { l.ctx, l.cancel = context.WithCancel(context.Background()) }

// spawn runs fn in a goroutine of wait, and reports false instead once the lifetime has ended.
func (l *lifetime) spawn(fn func()) bool {
	return l.unlessEnded(func() { l.wait.Go(fn) }) == nil
}

// unlessEnded runs fn, which must not wait, before the lifetime ends, or else fails.
func (l *lifetime) unlessEnded(fn func()) error {
	l.mu.Lock() // So end cannot come between the check and fn.
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		fn()
	}
	return l.ctx.Err()
}

// end reports whether it was the first.
func (l *lifetime) end() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.cancel()
	return l.ctx.Err() == nil
}
