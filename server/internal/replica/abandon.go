package replica

import (
	"cmp"
	"errors"
	"maps"
	"time"

	"github.com/strakefs/strake/server/internal/watchdog"
)

// This file gives up a disk that hangs for good. The goroutines that wait for it cannot be ended, so they keep their
// Group, and the replica gets a new one. If they wake up, their paths lead to the new disk, so they must use none.

var errAbandoned = errors.New("another disk has taken the place of this one")

// Abandon returns a Group that takes this one's place, and is offline until its Start and Restart. It fails with
// ErrDiskHangs while the old disk is still mounted, or if that hung while the replica was opening or making its files.
// Precondition: Restart has failed with ErrDiskHangs.
func (g *Group) Abandon() (*Group, error) {
	g.lifeMu.Lock()
	defer g.lifeMu.Unlock()
	if !errors.Is(g.checkMounted(), watchdog.ErrMissing) || !g.tables.paths.TryLock() {
		return nil, ErrDiskHangs
	}
	g.abandoned.Store(true)
	g.endLife()
	g.wait.Wait()
	if log := g.lastLog.Load(); log != nil {
		log.Abandon()
	}
	if dev := g.tables.unclosed(); dev != nil {
		dev.Disown(errAbandoned)
	}
	if w := g.watchdog.Load(); w != nil {
		w.Close()
	}
	next := newGroup(g.o)
	g.mu.Lock()
	defer g.mu.Unlock()
	next.id, next.offline = g.id, cmp.Or(g.offline, errStopped)
	own := next.handlers
	next.handlers = maps.Clone(g.handlers)
	maps.Copy(next.handlers, own)
	return next, nil
}

// AwaitUnlessHung waits until done is closed, and reports false instead if the replica's disk hangs.
func (g *Group) AwaitUnlessHung(done <-chan struct{}) bool {
	for {
		select {
		case <-done:
			return true
		case <-time.After(leaseTicks * g.o.tick):
		}
		if g.DiskHangs() {
			return false
		}
	}
}
