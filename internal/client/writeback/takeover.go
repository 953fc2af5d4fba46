package writeback

import (
	"context"
	"maps"
	"slices"

	"github.com/strakefs/strake/internal/takeover"
)

// ReleaseAll sends all that is deferred and releases every inode, within ctx. On a nil Cache it does nothing.
func (c *Cache) ReleaseAll(ctx context.Context) error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	last, inodes := c.log.last, slices.Collect(maps.Values(c.tree.inodes))
	c.demandLocked(last)
	c.startReleaseLocked(inodes...)
	gone := allReleased(inodes)
	return c.waitLocked(ctx, func() bool { return c.log.acked >= last && gone() })
}

// ExportLosses lists the errors that no call has returned yet. They are all that a successor needs after ReleaseAll: the MDT's recalls of the
// predecessor's inodes find nothing held, and are answered at once.
func (c *Cache) ExportLosses() (state takeover.Losses) {
	if c == nil {
		return state
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.losses
	if l.unreported {
		state.Untold = takeover.FailureOf(l.last)
	}
	for _, f := range l.files {
		state.Files = append(state.Files, takeover.LostFile{Ino: f.ino, Dir: f.at.dir, Name: f.at.name, Failure: takeover.FailureOf(f.err)})
	}
	state.Dirs = map[uint64]takeover.Failure{}
	for ino, err := range l.dirs {
		state.Dirs[ino] = takeover.FailureOf(err)
	}
	return state
}

// InheritLosses takes a predecessor's ExportLosses.
func (c *Cache) InheritLosses(state takeover.Losses) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.losses
	l.last = state.Untold.Err()
	l.unreported = l.last != nil
	l.files = map[uint64]*lostFile{}
	l.names = map[entry]*lostFile{}
	l.dirs = map[uint64]error{}
	for _, lost := range state.Files {
		f := &lostFile{err: lost.Failure.Err(), at: entry{lost.Dir, lost.Name}, ino: lost.Ino}
		l.files[f.ino] = f
		l.names[f.at] = f
	}
	for ino, failure := range state.Dirs {
		l.dirs[ino] = failure.Err()
	}
}
