package server

import (
	"context"
	"sync"
)

// life is the goroutines of a node, or of one start of its MDT.
type life struct {
	ctx       context.Context // ends with end
	wait      sync.WaitGroup
	scrubbing sync.WaitGroup // those that end before the targets stop

	lifeMu sync.Mutex
	cancel context.CancelFunc // called under lifeMu
}

func (l *life) begin() { l.ctx, l.cancel = context.WithCancel(context.Background()) }

// spawn runs fn in a goroutine of wait, and reports false instead once the life has ended.
func (l *life) spawn(fn func()) bool {
	l.lifeMu.Lock()
	defer l.lifeMu.Unlock()
	if l.ctx.Err() == nil {
		l.wait.Go(fn)
	}
	return l.ctx.Err() == nil
}

// end reports whether it was the first.
func (l *life) end() bool {
	l.lifeMu.Lock()
	defer l.lifeMu.Unlock()
	defer l.cancel()
	return l.ctx.Err() == nil
}
