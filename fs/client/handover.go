package client

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file closes a new small file for which another client is waiting (docs/design-locks.md, "Hand-over"). One request
// carries the bytes and the size, makes the mount an idle writer, and gives up the locks that the other client would
// have to recall.
//
// Invariant: no call changes the file while that request is under way. The MDT may have made a read lock of the write
// lock already.

// handOver sends a file's bytes in that way, if it can. Whatever it has not sent stays dirty. The error is ctx's.
func (in *inode) handOver(ctx context.Context) error {
	in.mu.Lock()
	if !in.mayHandOverLocked() {
		in.mu.Unlock()
		return nil
	}
	report, next := in.reportLocked(false), in.closing.next
	report.Cargo = in.file.Cargo()
	done := make(chan struct{})
	in.closing.handOver = done
	in.writer.state = writerIdle
	in.writer.handedOver = report.Valid.Has(attr.ValidSize)
	in.c.stepDowns.Add(1)
	in.refs++
	in.mu.Unlock()
	go func() { // The reply has to be taken even if the caller is killed.
		defer in.c.put(in)
		defer close(done)
		in.mdt.MDC.HandOver(in.c.ctx, report, next == metacache.RemovedNext)
	}()
	return handover.Await(ctx, done)
}

// mayHandOverLocked reports whether the file is expected by another client, lies on the MDT alone, and has no other use
// on this mount.
func (in *inode) mayHandOverLocked() bool {
	if in.closing.next == metacache.UnknownUse || in.closing.handOver != nil {
		return false
	}
	mdtAgrees := in.c.opts.MayHandOver != nil && in.c.opts.MayHandOver()
	waitsAreUnbounded := in.mdt.MDC.Import().RetryLimit() == 0
	unused := in.handles == 1 && !in.mappable && in.writer.changes == 0
	return mdtAgrees && waitsAreUnbounded && unused && in.writer.state == writerActive && in.knowsLocked() && in.file.AllOnMDT()
}

// awaitHandOver comes before a change or a new handle. It waits for no client. Precondition: the caller keeps a
// hand-over from beginning, by holdWriter.
func (in *inode) awaitHandOver(ctx context.Context) error {
	in.mu.Lock()
	done := in.closing.handOver
	in.mu.Unlock()
	if done == nil {
		return nil
	}
	return handover.Await(ctx, done)
}
