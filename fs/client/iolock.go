package client

import (
	"context"
	"sync"

	"github.com/strakefs/strake/internal/base/handover"
)

// ioLock is a mutex whose wait ends with a context: its holder may wait for an OST that is away, and who is being killed
// meanwhile must not wait with it. The zero value is free. It allocates only for who waits.
type ioLock struct {
	mu   sync.Mutex
	held bool          // guarded by mu
	wake handover.Cond // guarded by mu
}

// lock takes the lock, or returns ctx's error.
func (l *ioLock) lock(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.held {
		if err := l.wake.Wait(ctx, &l.mu); err != nil {
			return err
		}
	}
	l.held = true
	return nil
}

// try takes the lock if it is free.
func (l *ioLock) try() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := !l.held
	l.held = true
	return free
}

func (l *ioLock) unlock() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = false
	l.wake.Broadcast()
}
