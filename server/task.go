package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/strakefs/strake/fs/status"
)

// task is a parameter behind which there is work that takes longer than lctl waits for an answer. Setting it gives an order, or
// cancels the one that runs; reading it tells of the last one in lines of "key: value": state (running, complete, failed), order,
// what the work has said, and after a failure errno and error.
type task struct {
	life  *life
	parse func(order string) (work, error)

	mu     sync.Mutex
	cancel context.CancelFunc // nil while none runs; guarded by mu
	order  string             // guarded by mu
	said   string             // guarded by mu
	err    error              // guarded by mu
	// ended is closed when the last work has ended. guarded by mu
	ended chan struct{}
	// yieldsTo are the orders that replace resumed work, which no lctl waits for. guarded by mu
	yieldsTo []string
}

// work carries out an order. Each text that it says replaces the one before.
type work func(ctx context.Context, say func(lines string)) error

// registerTask enters a task. parse turns an order into its work, or refuses it. stopWords are further orders that cancel.
func (n *Node) registerTask(l *life, path, help string, parse func(order string) (work, error), stopWords ...string) *task {
	t := &task{life: l, parse: parse}
	if l.stats == nil {
		return t
	}
	l.stats.Param(path, help, t.text, func(order string) error {
		t.mu.Lock()
		defer t.mu.Unlock()
		if order = strings.Join(strings.Fields(order), " "); slices.Contains(stopWords, order) {
			order = wordCancel
		}
		if t.cancel != nil && slices.Contains(t.yieldsTo, order) {
			t.cancel()
			ended := t.ended
			t.mu.Unlock()
			<-ended
			t.mu.Lock()
		}
		switch {
		case order == wordCancel && t.cancel != nil:
			t.cancel()
			return nil
		case order == wordCancel:
			return nil
		case t.cancel != nil:
			return status.Errorf(status.Busy, "%s is at work (%s): wait, or set it to %s", path, t.order, wordCancel)
		}
		w, err := parse(order)
		if err != nil {
			return err
		}
		return t.startLocked(order, w)
	})
	return t
}

// resume starts an order that an earlier MDT has not finished. The same order, or one of others, replaces it.
func (t *task) resume(order string, others ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w, err := t.parse(order); err == nil && t.cancel == nil && t.startLocked(order, w) == nil {
		t.yieldsTo = append(others, order)
	}
}

func (t *task) startLocked(order string, w work) error {
	ctx, cancel := context.WithCancel(t.life.ctx)
	ended := make(chan struct{})
	started := t.life.spawn(func() {
		defer close(ended)
		defer cancel()
		err := w(ctx, t.say)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.cancel, t.err = nil, err
	})
	if !started {
		return status.Stopping
	}
	t.cancel, t.order, t.said, t.err = cancel, order, "", nil
	t.ended, t.yieldsTo = ended, nil
	return nil
}

func (t *task) say(lines string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.said = "\n" + lines
}

func (t *task) text() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.order == "":
		return ""
	case t.cancel != nil:
		return "state: running\norder: " + t.order + t.said
	case t.err != nil:
		return fmt.Sprintf("state: failed\norder: %s%s\nerrno: %d\nerror: %v", t.order, t.said, int(status.Of(t.err)), t.err)
	}
	return "state: complete\norder: " + t.order + t.said
}
