package client

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file announces a truncate to the file's other writers, and serves their notices (docs/design-kernel.md, "Truncates").

// WritePauser is a Kernel that can pause the writes to a file while another client truncates it. No method waits.
type WritePauser interface {
	// PauseWrites begins a pause if there is none, and reports whether the last write has ended.
	PauseWrites(f fid.FID) (paused bool)
	// ResumeWrites gives the kernel the file's size, and then ends the pause.
	ResumeWrites(f fid.FID)
	// TruncateBlocksRecall reports whether this mount's truncate of a file keeps mapped pages from being written back
	// for a lock recall.
	TruncateBlocksRecall(f fid.FID) bool
}

const (
	// pauseWait is how long a truncate waits for other clients to pause their writes. One of those may wait for an OST
	// that is down.
	pauseWait = 5 * time.Second
	// turnWait is how long it waits for the truncates of other clients.
	turnWait = 30 * time.Second
	// Bounds of the time between two notices of one truncate.
	noticeEveryFirst, noticeEveryMost = 50 * time.Microsecond, 10 * time.Millisecond
)

// pauser returns nil for a client without such a Kernel.
func (c *Client) pauser() WritePauser {
	k := c.kernel.Load()
	if k == nil {
		return nil
	}
	pauser, _ := k.Kernel.(WritePauser)
	return pauser
}

// announceTruncate waits for a truncate's turn, and until the file's other writers have paused. done lets them go on.
// A failure is no reason not to truncate. e is the MDT's reply that has made this mount a writer.
func (c *Client) announceTruncate(ctx context.Context, in *inode, e *mdc.Entry) (done func()) {
	alone := in.knows() && e.OtherWriters <= wire.WritersNone // An idle writer's next write(2) may have begun.
	if alone || c.opts.MayAnnounce == nil || !c.opts.MayAnnounce() || !in.file.Reachable() {
		return func() {}
	}
	c.mdts.Unpin(e) // Another writer may hold its inode's lock for a chmod, which waits for the lock that came with e.
	waiting, giveUp := context.WithCancel(context.Background())
	paused := make(chan struct{})
	truncated := make(chan struct{})
	ended := make(chan struct{})
	go func() { // It outlives a caller that is killed, so that the last notice still follows all others.
		defer close(ended)
		notice := &wirepb.TruncateNotice{Seq: uint64(in.fid.Seq), Oid: in.fid.OID, Id: c.notices.Add(1)}
		c.awaitPause(waiting, in.fid, notice)
		close(paused)
		<-truncated
		notice.Done = true
		_, _ = c.sendNotice(notice) // The pauses expire by themselves.
	}()
	_ = handover.Await(ctx, paused) // The truncate meets the same error.
	giveUp()
	return func() {
		close(truncated)
		_ = handover.Await(ctx, ended)
	}
}

func (c *Client) sendNotice(notice *wirepb.TruncateNotice) (*wirepb.TruncateNoticeReply, error) {
	ctx, cancel := context.WithTimeout(c.ctx, pauseWait)
	defer cancel()
	return c.mdts.Of(fid.FID{Seq: fid.Seq(notice.Seq), OID: notice.Oid}).MDC.AnnounceTruncate(ctx, notice)
}

// awaitPause repeats a notice until the other writers are ready, a wait has expired, or ctx has ended.
func (c *Client) awaitPause(ctx context.Context, f fid.FID, notice *wirepb.TruncateNotice) {
	pauser := c.pauser()
	began := time.Now()
	lastQueued := began
	for every := noticeEveryFirst; ; every = min(2*every, noticeEveryMost) {
		reply, err := c.sendNotice(notice)
		if err != nil || reply.Ready {
			return
		}
		if reply.Queued {
			lastQueued = time.Now()
		}
		if time.Since(lastQueued) > pauseWait || time.Since(began) > turnWait {
			return
		}
		if pauser != nil && pauser.TruncateBlocksRecall(f) { // A write that has to end first may be waiting for that recall.
			return
		}
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return
		}
	}
}

// ServeTruncateNotice serves the MDT's callback wire.OpTruncateNotice. It does not wait.
func (c *Client) ServeTruncateNotice(call *rpc.Call) error {
	var m wirepb.TruncateNotice
	if err := call.Decode(&m); err != nil {
		return err
	}
	f := fid.FID{Seq: fid.Seq(m.Seq), OID: m.Oid}
	ready := true
	switch pauser := c.pauser(); {
	case pauser == nil:
	case m.Done:
		pauser.ResumeWrites(f)
	default: // No write can run before a queued truncate, whose reply sets the kernel's size.
		ready = pauser.PauseWrites(f) || c.hasQueuedTruncate(f)
	}
	call.Reply = &wirepb.TruncateNoticeReply{Ready: ready}
	return nil
}

// QueueTruncate notes that the caller holds the kernel's lock of the inode for an open with O_TRUNC, until it calls
// dequeue. The caller gives the kernel the file's size before it releases that lock.
func (c *Client) QueueTruncate(f fid.FID) (dequeue func()) {
	in := c.get(f)
	in.queuedTruncate.Store(true)
	return func() {
		in.queuedTruncate.Store(false)
		c.put(in)
	}
}

func (c *Client) hasQueuedTruncate(f fid.FID) bool {
	in := c.find(f.Ino())
	if in == nil {
		return false
	}
	defer c.put(in)
	return in.queuedTruncate.Load()
}
