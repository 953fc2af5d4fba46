package replica

import (
	"cmp"
	"errors"
	"maps"
	"time"
)

// This file gives up a disk that hangs for good. The goroutines that wait for it cannot be ended, so they keep their
// Group, and the replica gets a new one. If they wake up, the directory's path leads to the new disk. Work that has begun holds
// its directory open and stays on the old disk, and tables.abandoned keeps other work from beginning.

var errAbandoned = errors.New("another disk has taken the place of this one")

// ErrDiskReplaced says that the replica cannot close its files on a disk that is no longer mounted. Call Abandon.
var ErrDiskReplaced = errors.New("the replica's old disk hangs")

// Abandon returns a Group that takes this one's place, and is offline until its Start and Restart. It does not wait for the disk.
// Precondition: Restart has failed with ErrDiskReplaced.
func (g *Group) Abandon() *Group {
	g.lifeMu.Lock()
	defer g.lifeMu.Unlock()
	g.tables.abandoned.Store(true)
	g.o.Device.Stats.Revoke()
	g.endLife()
	g.wait.Wait()
	if dev := g.tables.unclosed(); dev != nil {
		dev.Fail(errAbandoned)
	}
	if w := g.watchdog.Load(); w != nil {
		w.Close()
	}
	next := newGroup(g.o)
	g.mu.Lock()
	defer g.mu.Unlock()
	next.id = g.id
	next.offline = cmp.Or(g.offline, errStopped)
	own := next.handlers
	next.handlers = maps.Clone(g.handlers)
	maps.Copy(next.handlers, own)
	return next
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
