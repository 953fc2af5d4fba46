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
	life *life

	mu     sync.Mutex
	cancel context.CancelFunc // nil while none runs; guarded by mu
	order  string             // guarded by mu
	said   string             // guarded by mu
	err    error              // guarded by mu
}

// work carries out an order. Each text that it says replaces the one before.
type work func(ctx context.Context, say func(lines string)) error

// registerTask enters a task. parse turns an order into its work, or refuses it. stopWords are further orders that cancel.
func (n *Node) registerTask(l *life, path, help string, parse func(order string) (work, error), stopWords ...string) {
	if n.o.Stats == nil {
		return
	}
	t := &task{life: l}
	n.o.Stats.Param(path, help, t.text, func(order string) error {
		t.mu.Lock()
		defer t.mu.Unlock()
		if order = strings.Join(strings.Fields(order), " "); slices.Contains(stopWords, order) {
			order = wordCancel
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
}

func (t *task) startLocked(order string, w work) error {
	ctx, cancel := context.WithCancel(t.life.ctx)
	started := t.life.spawn(func() {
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
