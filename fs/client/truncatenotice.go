package client

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/handover"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file announces a truncate to the file's other writers, and serves their notices (docs/design.md, "Truncates").

// WritePauser is a Kernel that can pause the writes to a file while another client truncates it. No method waits.
type WritePauser interface {
	// PauseWrites begins a pause if there is none, and reports whether the last write has ended.
	PauseWrites(f fid.FID) (paused bool)
	// ResumeWrites gives the kernel the file's size, and then ends the pause.
	ResumeWrites(f fid.FID)
	// TruncateBlocksRecall reports whether this mount's truncate of a file keeps mapped pages from being written back for a lock recall.
	TruncateBlocksRecall(f fid.FID) bool
}

const (
	// pauseWait is how long a truncate waits for other clients to pause their writes. One of those may wait for an OST that is down.
	pauseWait = 5 * time.Second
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
	if in.knows() || c.opts.MayAnnounce == nil || !c.opts.MayAnnounce() || !in.file.Reachable() {
		return func() {}
	}
	c.mdc.Settle(e) // Another writer may hold its inode's lock for a chmod, which waits for the lock that came with e.
	id := c.notices.Add(1)
	c.awaitPause(ctx, in.fid, id)
	return func() {
		limited, cancel := context.WithTimeout(c.ctx, pauseWait)
		sent := make(chan struct{})
		go func() { // It outlives a caller that is killed.
			defer close(sent)
			defer cancel()
			_, _ = c.mdc.AnnounceTruncate(limited, &wirepb.TruncateNotice{Seq: uint64(in.fid.Seq), Oid: in.fid.OID, Id: id, Done: true})
		}()
		_ = handover.Await(ctx, sent)
	}
}

func (c *Client) awaitPause(ctx context.Context, f fid.FID, id uint64) {
	handover.WillWait(ctx)
	pauser := c.pauser()
	deadline := time.Now().Add(pauseWait)
	for every := noticeEveryFirst; ; every = min(2*every, noticeEveryMost) {
		limited, cancel := context.WithDeadline(ctx, deadline)
		reply, err := c.mdc.AnnounceTruncate(limited, &wirepb.TruncateNotice{Seq: uint64(f.Seq), Oid: f.OID, Id: id})
		cancel()
		if err != nil || reply.Ready {
			return
		}
		if pauser != nil && pauser.TruncateBlocksRecall(f) { // A write that has to end first may be waiting for that recall.
			return
		}
		if reply.Queued { // The MDT bounds each turn.
			deadline = time.Now().Add(pauseWait)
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
	case c.hasQueuedTruncate(f): // No write can run before that truncate, whose reply sets the kernel's size.
	default:
		ready = pauser.PauseWrites(f)
	}
	call.Reply = &wirepb.TruncateNoticeReply{Ready: ready}
	return nil
}

func (c *Client) hasQueuedTruncate(f fid.FID) bool {
	in := c.find(f.Ino())
	if in == nil {
		return false
	}
	defer c.put(in)
	return in.queuedTruncate.Load()
}
