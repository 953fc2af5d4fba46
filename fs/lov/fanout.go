package lov

import (
	"cmp"
	"context"

	"golang.org/x/sync/errgroup"
)

// parallelMax bounds the goroutines that one call starts at once: a file may have 2,000 stripes.
const parallelMax = 16

// withoutParking is ctx for the goroutines of a fanOut: only the goroutine that serves a request may park it (wakeup.ParkOf).
func withoutParking(ctx context.Context) context.Context { return struct{ context.Context }{ctx} }

// fanOut runs fn for all items in parallel, started in ascending order, and waits for all. It returns the error of the first item that has one.
// The last item runs in the caller's goroutine, so a single item needs no other.
func fanOut[T any](items []T, fn func(*T) error) error {
	switch len(items) {
	case 0:
		return nil
	case 1:
		return fn(&items[0])
	}
	errs, last := make([]error, len(items)), len(items)-1
	var g errgroup.Group
	g.SetLimit(parallelMax)
	for i := range last {
		g.Go(func() error {
			errs[i] = fn(&items[i])
			return nil
		})
	}
	errs[last] = fn(&items[last])
	_ = g.Wait() // The group would report the earliest error in time; errs has them by item.
	return cmp.Or(errs...)
}
