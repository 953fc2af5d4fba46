package client

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file makes a writer that does not write cost other clients nothing (docs/design-locks.md, "Idle writers").
//
// Invariant: the size of a file changes only between beginChange and endChange, and the mount does not step down in
// between.

// ServeStepDown serves the MDT's callback wire.OpStepDown. It does not wait.
func (c *Client) ServeStepDown(call *rpc.Call) error {
	var m wirepb.WriterRequest
	if err := call.Decode(&m); err != nil {
		return err
	}
	state := wire.WritersActive // The reply to the create of a file without an inode is still on its way.
	if in := c.find(fid.FID{Seq: fid.Seq(m.Seq), OID: m.Oid}.Ino()); in != nil {
		state = in.stepDown()
		c.put(in)
	}
	call.Reply = &wirepb.StepDownReply{State: uint32(state)}
	return nil
}

// stepDown steps down if the mount is done with writing for now, and returns what it is for the file then.
func (in *inode) stepDown() wire.Writers {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.file == nil || !in.writer.isQuiet(time.Now()) || in.file.EndIsLocked() {
		return wire.WritersActive
	}
	if in.file.Unwritten() { // If those bytes were lost, the readers would keep a size that the file never reaches.
		in.file.StartWriteBack()
		return wire.WritersActive
	}
	in.c.stepDowns.Add(1)
	return in.writer.stepDown(in.handles > 0)
}

// holdWriter keeps the mount from stepping down until endChange, and reports whether it has stepped down already.
func (in *inode) holdWriter() (idle bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.writer.changes++
	return in.writer.state == writerIdle
}

// beginChange comes before a call that may change the file's size. Unless it fails, endChange must follow. It may wait
// for other clients, so the caller has no lock pinned. e is a reply whose lock is unpinned for that, or nil.
func (in *inode) beginChange(ctx context.Context, e *mdc.Entry) error {
	idle := in.holdWriter()
	if err := in.awaitHandOver(ctx); err != nil {
		in.endChange()
		return err
	}
	if !idle {
		return nil
	}
	if e != nil {
		in.c.mdts.Unpin(e)
	}
	if mayResume := in.c.opts.MayResume; mayResume != nil && mayResume() { // To any other MDT every writer is active.
		if err := in.mdt.MDC.Resume(ctx, in.fid); err != nil {
			in.endChange()
			return fmt.Errorf("client: writing %v again: %w", in.fid, in.ioError(err))
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.writer.resumed()
	return nil
}

// endChange follows holdWriter or beginChange.
func (in *inode) endChange() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.writer.changes--
}

// resume makes an idle writer active, as beginChange does.
func (in *inode) resume(ctx context.Context, e *mdc.Entry) error {
	if err := in.beginChange(ctx, e); err != nil {
		return err
	}
	in.endChange()
	return nil
}

// noteClose notes a close(2) that has written the file back. stored says that mapped pages were among the data. Their
// write-back sends no RESUME, since the recall of an OST's lock may be waiting for it, so other clients may still have
// the old mtime.
func (in *inode) noteClose(ctx context.Context, stored bool) error {
	if stored {
		if err := in.resume(ctx, nil); err != nil {
			return err
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.writer.changedAt = attr.Time{}
	return nil
}

// relearnWait bounds an attempt to learn a size again. Appends and opens of the file wait for its glimpse.
const relearnWait = 2 * time.Second

// relearnSoon starts an attempt to get the lock on the shared size of an open file, if one is due. It does not wait.
func (in *inode) relearnSoon() {
	in.mu.Lock()
	due := in.handles > 0 && in.file != nil && !in.knowsLocked() && in.size.claimRelearn(time.Now())
	if due {
		in.refs++
	}
	in.mu.Unlock()
	if due {
		in.c.retire.aside(in.relearn)
	}
}

// relearn is that attempt, and ends its reference. After a failure the size stays shared.
func (in *inode) relearn() {
	c := in.c
	defer c.put(in)
	if !in.mdt.Connected() || !in.file.Reachable() {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, relearnWait)
	defer cancel()
	e := c.entry()
	defer c.putEntry(e)
	joins := in.joinsSoFar()
	request := c.meta.Begin(in.fid, e)
	e.Want |= ldlm.Update &^ request.Held()
	if in.mdt.MDC.GetattrAfterStepDown(ctx, in.fid, e) != nil {
		return
	}
	c.meta.Keep(&request, e, metacache.Entry{})
	if e.OtherWriters == wire.WritersNone {
		in.endJoins(joins)
	}
	if (e.Bits|request.Held())&ldlm.Update != 0 {
		_ = in.attach(ctx, e)
	}
}
