package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// replyTime is how long RESYNC and VERIFY work or wait before they reply with a cursor.
const replyTime = time.Second

// serveMirror is heal.Hooks.Mirror.
func (h *Healer) serveMirror(ctx context.Context, f fid.FID, request *wirepb.MirrorRequest) (reply *wirepb.MirrorReply, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	if err = h.awaitRecovery(ctx); err == nil {
		h.refresh()
		switch request.Verb {
		case wirepb.MirrorRequest_VERIFY, wirepb.MirrorRequest_REPAIR:
			reply, err = h.verify(ctx, f, request)
		case wirepb.MirrorRequest_READ:
			reply, err = h.readMirror(ctx, f, request)
		case wirepb.MirrorRequest_THAW, wirepb.MirrorRequest_CUT:
			reply, err = h.coder.serveThaw(ctx, f, request)
		default:
			reply, err = h.resync(ctx, f, len(request.Cursor) == 0)
		}
	}
	switch {
	case h.ctx.Err() != nil:
		return nil, status.Stopping
	case errors.Is(err, heal.ErrGone):
		return nil, status.NotExist
	}
	return reply, err
}

// resync puts a file ahead of others, and waits a while for its copies to be in sync.
func (h *Healer) resync(ctx context.Context, f fid.FID, first bool) (*wirepb.MirrorReply, error) {
	var j *job
	h.consider(f, func(found *job) {
		j = found
		if first {
			j.damaged, j.retry, j.relapse = true, [stepCount]backoff{}, backoff{}
			j.heldBack = nil
		}
		j.requested, j.codeUntil = true, time.Now().Add(5*replyTime)
	})
	for timeout := time.After(replyTime); ; {
		h.mu.Lock()
		x, reviewed := h.situationLocked(j), h.reviewed
		reply, retry, failure := &wirepb.MirrorReply{BytesDone: j.bytesDone, BytesLeft: j.bytesLeft}, j.retry, j.err
		pending := j.cancel != nil // The change of a step that runs may not be on disk yet.
		h.mu.Unlock()
		var err error
		if x.file, err = h.o.Files.File(f); err != nil {
			return nil, err
		}
		p, stuck := x.plan(), false
		for s := range stepSettle {
			pending = pending || p.needs[s] && retry[s].count < giveUpAfter
			stuck = stuck || p.needs[s]
		}
		if !pending && !stuck {
			failure = cmp.Or(h.whyDegraded(x), x.whyUncoded())
		}
		var closed <-chan time.Time
		// A close is reported in the background, and nothing announces it here. The first request gives the kernel time to pass it to the client.
		if errors.Is(failure, errWritten) && (first || h.o.Files.WritersAreLeaving(ctx, f)) {
			pending, closed = true, time.After(busyTick/10)
		}
		if !pending && (failure == nil || !x.expectsOST()) {
			h.consider(f, func(j *job) { j.codeUntil = time.Time{} }) // What is written next waits for ec_delay.
			if failure != nil {
				reply.Problem = []byte(failure.Error())
			}
			return reply, nil
		}
		select {
		case <-reviewed:
		case <-closed:
			h.consider(f, nil)
		case <-timeout:
			reply.Cursor = []byte{1}
			return reply, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// whyDegraded says why a file without transfers lacks a copy in sync; nil if it lacks none.
func (h *Healer) whyDegraded(x situation) error {
	for s := range stripesOf(&x.file.Layout) {
		good := s.filter(inSync)
		if len(good) > 0 && !slices.ContainsFunc(good, func(c layout.Copy) bool { return !x.osts[c.OST].away }) {
			return fmt.Errorf("every copy in sync is on an OST that is down: start %s", h.link(good[0].OST).Name())
		}
		if len(good) >= len(s.mirrors) {
			continue
		}
		for _, c := range s.copies {
			if o := x.osts[c.OST]; o.away && !o.overdue {
				return fmt.Errorf("%s is down: start it, or run lctl drain %[1]s to make its copies elsewhere now", h.link(c.OST).Name())
			}
		}
		return x.obstacle(s)
	}
	for s := range shardsOf(&x.file.Layout) {
		o, present := s.component.ShardAt(s.index)
		if ost := x.osts[o.OST]; present && ost.away && !ost.overdue {
			return fmt.Errorf("%s is down: start it, or run lctl drain %[1]s to make its objects elsewhere now", h.link(o.OST).Name())
		} else if !present || ost.away {
			return x.obstacle(s)
		}
	}
	return nil
}

var errWritten = errors.New("it stays mirrored while it is open for writing")

// whyUncoded says why a file without steps has a component that awaits coding; nil if it has none.
func (x situation) whyUncoded() error {
	for i := range x.file.Layout.Components {
		switch c := &x.file.Layout.Components[i]; {
		case !c.AwaitsCoding():
		case !x.carries(c):
			return fmt.Errorf("it stays mirrored, because its erasure code %v needs %d failure domains, and %d have an OST for it",
				c.Code, c.Code.Domains(), x.countDomains(c, isActive))
		case x.file.Writers:
			return errWritten
		case slices.Contains(x.coding.heldBack, c.ID):
			return heldBackError{c.ID}
		default:
			return errors.New("it stays mirrored, because an OST with one of its copies is down, or too few have room for parity")
		}
	}
	return nil
}
