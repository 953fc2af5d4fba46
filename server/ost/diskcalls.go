package ost

import (
	"context"

	"github.com/strakefs/strake/fs/env"
)

// diskCallsMax bounds the reads and writes that an OST has at its disk. Each takes a thread while the disk is stalled, and Go ends a
// process at 10,000 threads. Further ones wait without a thread.
const diskCallsMax = 256

// diskCalls has a token for each such read and write. Who holds one waits for the disk alone.
type diskCalls chan struct{}

// enter waits for a place until ctx ends.
func (d diskCalls) enter(ctx context.Context, e *env.Env) error {
	select {
	case d <- struct{}{}:
		return nil
	default:
	}
	e.WillWait()
	select {
	case d <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d diskCalls) leave() { <-d }
