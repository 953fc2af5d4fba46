package snapadmin

import (
	"context"
	"sync"
	"time"
)

// tasks are the goroutines of a Service.
type tasks struct {
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex     // taken last
	running sync.WaitGroup // added to under mu, and only while ctx lasts
}

func newTasks() *tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, cancel: cancel}
}

// start runs fn in the background. It returns false after stop.
func (t *tasks) start(fn func(context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(func() { fn(t.ctx) })
	return true
}

func (t *tasks) stop() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	ended := make(chan struct{})
	go func() {
		t.running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(closeWait):
	}
}
