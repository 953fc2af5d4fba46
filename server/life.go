package server

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/stats"
)

// life is the goroutines of a node, or of one start of its MDT.
type life struct {
	ctx       context.Context // ends with end
	wait      sync.WaitGroup
	stats     *stats.Registry // where its parts register; may be nil
	scrubbing sync.WaitGroup  // those that end before the targets stop

	lifeMu sync.Mutex
	cancel context.CancelFunc // called under lifeMu
}

func (l *life) begin(r *stats.Registry) {
	l.stats = r
	l.ctx, l.cancel = context.WithCancel(context.Background())
}

// spawn runs fn in a goroutine of wait, and reports false instead once the life has ended.
func (l *life) spawn(fn func()) bool {
	return l.unlessEnded(func() { l.wait.Go(fn) }) == nil
}

// unlessEnded runs fn, which must not wait, before the life ends, or else fails.
func (l *life) unlessEnded(fn func()) error {
	l.lifeMu.Lock()
	defer l.lifeMu.Unlock()
	if l.ctx.Err() == nil {
		fn()
	}
	return l.ctx.Err()
}

// end reports whether it was the first.
func (l *life) end() bool {
	l.lifeMu.Lock()
	defer l.lifeMu.Unlock()
	defer l.cancel()
	return l.ctx.Err() == nil
}
