package writeback

import (
	"context"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
)

// This file has the waits of Options.UntilClose. Changes take the same way through the log as without it, so the inodes stay held.

// OutlivesClose reports whether changes may stay deferred after a close. It is false for a nil Cache.
func (c *Cache) OutlivesClose() bool { return c != nil && !c.o.UntilClose }

// Reachable reports whether the MDT is connected.
func (c *Cache) Reachable() bool { return c.o.Import.State() == rpc.StateFull }

// changeNow is change for an fn that logs one change unless it fails. With UntilClose it waits for the MDT's reply to that change,
// or leaves that to the close of a new file.
func (c *Cache) changeNow(ctx context.Context, f fid.FID, fn func(*inode, *terms) error) error {
	return c.change(ctx, f, func(n *inode, t *terms) error {
		if err := fn(n, t); err != nil || !c.o.UntilClose {
			return err
		}
		changed := c.log.at(c.log.last).n
		if i := slices.IndexFunc(changed.files, (*deferredOpen).isCreating); i >= 0 {
			changed.files[i].owed = c.log.last
			return nil
		}
		if err := c.flushInlineLocked(ctx, c.log.last); err != nil {
			c.startReleaseLocked(n, changed) // The change goes on, and the kernel takes it for failed.
			return err
		}
		return changed.lost
	})
}

// isCreating reports whether the open has made its file, and its close has yet to begin.
func (f *deferredOpen) isCreating() bool { return f.created != 0 && !f.flushed && !f.closed }

// flushNowLocked serves close(2) by a thread under UntilClose. As in client.Handle.FlushFor, a process that has only inherited the
// descriptor does not wait.
func (f *deferredOpen) flushNowLocked(ctx context.Context, thread uint32) error {
	c := f.c
	if f.owed > c.log.acked && f.isInheritedLocked(thread) {
		return nil
	}
	f.flushed = true
	if err := c.flushInlineLocked(ctx, f.owed); err != nil {
		return err
	}
	if f.n.state == released {
		return errNotDeferred
	}
	return f.n.lost
}

// isInheritedLocked reports whether a thread's process has neither opened nor written the file. It may give the mutex up meanwhile.
func (f *deferredOpen) isInheritedLocked(thread uint32) bool {
	if thread == f.who.PID {
		return false
	}
	writer := f.writer
	f.c.mu.Unlock()
	defer f.c.mu.Lock()
	return f.c.o.Client.Inherited(thread, f.who.PID, writer)
}

// wroteLocked notes that a thread has added bytes to the change with a number.
func (f *deferredOpen) wroteLocked(thread uint32, number uint64) {
	f.owed = max(f.owed, number)
	if f.writer == f.who.PID {
		f.writer = thread
	} else if thread != f.writer && thread != f.who.PID {
		f.writer = 0
	}
}
