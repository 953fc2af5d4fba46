package writeback

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
)

// This file has the waits of Options.UntilClose. Changes take the same way through the log as without it, so the inodes stay held.

// OutlivesClose reports whether changes may stay deferred after a close. It is false for a nil Cache.
func (c *Cache) OutlivesClose() bool { return c != nil && !c.o.UntilClose }

// Reachable reports whether the MDT is connected.
func (c *Cache) Reachable() bool { return c.o.Import.State() == rpc.StateFull }

// changeBy is change for a caller whose fn logs one change unless it fails. With UntilClose it then waits for the MDT's reply, unless
// the caller is making that file, and so has its close still to come.
func (c *Cache) changeBy(ctx context.Context, who *mdc.Caller, f fid.FID, fn func(*inode, *terms) error) error {
	return c.change(ctx, f, func(n *inode, t *terms) error {
		if err := fn(n, t); err != nil || !c.o.UntilClose {
			return err
		}
		number := c.log.last
		changed := c.log.at(number).n
		for _, open := range changed.files {
			if open.created == number || open.isBeingMadeBy(who.PID) {
				open.owed = number
				return nil
			}
		}
		return c.awaitLastLocked(ctx)
	})
}

// awaitLastLocked waits for the MDT's reply to the change that the caller has just logged.
func (c *Cache) awaitLastLocked(ctx context.Context) error {
	number := c.log.last
	ch := *c.log.at(number)
	err := c.flushInlineLocked(ctx, number)
	if c.log.acked < number {
		c.startReleaseLocked(ch.n, ch.replaced, ch.dir, ch.toDir) // The change goes on, and the kernel takes it for failed.
		return err
	}
	return ch.n.lost
}

// awaitRenameLocked is awaitLastLocked for a rename. The kernel has the old name until the call has succeeded.
func (c *Cache) awaitRenameLocked(ctx context.Context) error {
	ch := c.log.at(c.log.last)
	n := ch.n
	n.renamedFrom = &entry{ch.dir.ino(), ch.name}
	err := c.awaitLastLocked(ctx)
	c.o.Client.NoteRename()
	if err == nil {
		n.renamedFrom = nil
	}
	return err
}

// isBeingMadeBy reports whether a thread has created the file with this open, and the close has yet to begin.
func (f *deferredOpen) isBeingMadeBy(thread uint32) bool {
	return f.created != 0 && thread != 0 && thread == f.who.PID && !f.flushed && !f.closed
}

// flushNowLocked serves close(2) by a thread under UntilClose. As in client.Handle.FlushFor, a process that has only inherited the
// descriptor does not wait.
func (f *deferredOpen) flushNowLocked(ctx context.Context, thread uint32) error {
	c := f.c
	if (f.owed > c.log.acked || f.n.lost != nil) && f.isInheritedLocked(thread) {
		return nil
	}
	f.flushed = true
	if err := c.flushInlineLocked(ctx, f.owed); err != nil {
		return err
	}
	if f.n.lost != nil {
		_ = c.losses.ofFile(f.id) // This close reports the loss, so the path may be used again.
		return f.n.lost
	}
	if f.owed <= c.log.acked {
		f.writers.Clear()
	}
	if f.n.state == released {
		return errNotDeferred
	}
	return nil
}

// isInheritedLocked reports whether a thread's process has neither opened nor written the file. It may give the mutex up meanwhile.
func (f *deferredOpen) isInheritedLocked(thread uint32) bool {
	if thread == f.who.PID {
		return false
	}
	f.c.mu.Unlock()
	defer f.c.mu.Lock()
	return f.c.o.Client.Inherited(&f.writers, thread, f.who.PID)
}
