package lov

import (
	"context"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/internal/base/handover"
)

// rangeLock orders this client's overlapping writes to a mirrored file. They share their extent locks, and could otherwise reach two copies in
// opposite orders. Its holder has all its extent locks pinned already.
type rangeLock struct {
	mu   sync.Mutex
	held []extent.Extent // guarded by mu
	wake handover.Cond   // guarded by mu
}

func (l *rangeLock) lock(ctx context.Context, e extent.Extent) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for slices.ContainsFunc(l.held, e.Overlaps) {
		if err := l.wake.Wait(ctx, &l.mu); err != nil {
			return err
		}
	}
	l.held = append(l.held, e)
	return nil
}

func (l *rangeLock) unlock(e extent.Extent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.held, e)
	l.held = slices.Delete(l.held, i, i+1)
	l.wake.Broadcast()
}
