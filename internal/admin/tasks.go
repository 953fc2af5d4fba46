package admin

import (
	"context"
	"sync"
	"time"
)

// Tasks are goroutines that stop together. It is safe for concurrent use.
type Tasks struct {
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	running sync.WaitGroup // added to under mu, and only while ctx lasts
}

// NewTasks returns an empty set. Stop must follow.
func NewTasks() *Tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &Tasks{ctx: ctx, cancel: cancel}
}

// Go runs fn in the background. After Stop it returns false instead.
func (t *Tasks) Go(fn func(context.Context)) bool { return t.spawn(func() { fn(t.ctx) }) }

// Run is Go with a runner of its own, which has the status of fn. After Stop it fails with status.Stopping.
func (t *Tasks) Run(fn func(context.Context) error) (*Runner, error) {
	r := NewRunner(t.ctx, Job{}, t.spawn, func(ctx context.Context, _ Command, _ func(Progress)) error { return fn(ctx) })
	r.mu.Lock()
	defer r.mu.Unlock()
	return r, r.startLocked(Command{})
}

func (t *Tasks) spawn(fn func()) bool {
	t.mu.Lock() // So Stop cannot begin its wait between the check and the start.
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(fn)
	return true
}

// Wait blocks until no task runs.
func (t *Tasks) Wait() { t.running.Wait() }

// Stop cancels the tasks and waits for them, but only up to a limit: a read of a disk that hangs cannot be ended.
func (t *Tasks) Stop(limit time.Duration) {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	ended := make(chan struct{})
	go func() {
		t.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(limit):
	}
}
