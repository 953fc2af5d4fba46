package lctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/ui/param"
)

// task is a parameter of a server that takes an order and tells how far it is.
type task struct{ socket, name string }

// order has the task carry out an order, and returns what it says at the end. far, which may be nil, hears what it says meanwhile. A
// signal cancels the order. It connects anew: a process does not keep an idle connection for as long as files take to move.
func (t task) order(order string, far func(text string)) (string, error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	p, err := param.Dial(ctx, t.socket)
	if err != nil {
		return "", fmt.Errorf("the server does not answer any more: run this again when it does: %w", err)
	}
	defer p.Close()
	p.Scope = param.WithLeader
	if err := setOne(p, t.name, order); err != nil {
		return "", err
	}
	mine := func(text string) bool { return strings.Contains(text+"\n", "\norder: "+order+"\n") }
	text, err := follow(ctx, p, t.name, func(text string) bool {
		runs := mine(text) && valueIn(text, "state") == "running"
		if runs && far != nil {
			far(text)
		}
		return runs
	})
	switch {
	case errors.Is(err, syscall.EPIPE), errors.Is(err, syscall.ECONNRESET), errors.Is(err, io.EOF):
		return "", fmt.Errorf("the server has stopped: run this again when it is back, or on another replica: %w", err)
	case err != nil:
		return "", err
	case text == "":
		return "", status.Errorf(status.Busy, "%s was cut short, as by a change of the MDT's leader: run this again. "+
			"A drain or a rebalance also continues by itself: see lctl rebuild_status", t.name)
	case !mine(text):
		return "", status.Errorf(status.Busy, "somebody else gives orders to %s: run one lctl at a time", t.name)
	case ctx.Err() != nil:
		return "", errInterrupted
	case valueIn(text, "state") != "complete":
		return text, status.Errorf(status.Kind(max(numberIn(text, "errno"), 1)), "%s", rest(text, "error"))
	}
	return text, nil
}

var errInterrupted = errors.New("interrupted")

// follow reads a parameter for as long as runs says that the work behind it goes on, and returns its last text. The first looks come soon, since most
// work is short. The end of ctx cancels the work, and is an error.
func follow(ctx context.Context, p *param.Process, name string, runs func(text string) bool) (string, error) {
	for pause := time.Millisecond; ; pause = min(2*pause, lookEvery) {
		text, err := value(p, name)
		if err != nil || !runs(text) {
			return text, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return "", errors.Join(errInterrupted, setOne(p, name, "cancel"))
		}
	}
}

// numberIn is the number behind a key, 0 without one.
func numberIn(text, key string) int64 {
	n, _ := strconv.ParseInt(valueIn(text, key), 10, 64)
	return n
}
