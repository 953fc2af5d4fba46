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

// mirrorHandler serves the request MIRROR, for mirrored and coded components alike. It has no state.
type mirrorHandler struct {
	ctx     context.Context // ends all requests
	name    string          // the MDT's
	files   *heal.Files
	osts    *ostTable
	queue   *jobQueue
	copier  *copier
	mirrors *mirrorer
	coder   *coder
}

// serveMirror is heal.Hooks.Mirror.
func (mh *mirrorHandler) serveMirror(
	ctx context.Context, f fid.FID, request *wirepb.MirrorRequest,
) (reply *wirepb.MirrorReply, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(mh.ctx, cancel)()
	if err = mh.osts.awaitRecovery(ctx); err == nil {
		mh.osts.refresh()
		switch request.Verb {
		case wirepb.MirrorRequest_VERIFY, wirepb.MirrorRequest_REPAIR:
			reply, err = mh.verify(ctx, f, request)
		case wirepb.MirrorRequest_READ:
			reply, err = mh.readMirror(ctx, f, request)
		case wirepb.MirrorRequest_THAW, wirepb.MirrorRequest_CUT:
			reply, err = mh.coder.serveThaw(ctx, f, request)
		default:
			reply, err = mh.resync(ctx, f, len(request.Cursor) == 0)
		}
	}
	switch {
	case mh.ctx.Err() != nil:
		return nil, status.Stopping
	case errors.Is(err, heal.ErrGone):
		return nil, status.NotExist
	}
	return reply, err
}

// resync puts a file ahead of others, and waits a while for its copies to be in sync.
func (mh *mirrorHandler) resync(ctx context.Context, f fid.FID, first bool) (*wirepb.MirrorReply, error) {
	var j *job
	mh.queue.consider(f, func(found *job) {
		j = found
		if first {
			j.damaged = true
			j.retry = [stepCount]backoff{}
			j.relapse = backoff{}
			j.heldBack = nil
		}
		j.requested = true
		j.codeUntil = time.Now().Add(5 * replyTime)
	})
	for timeout := time.After(replyTime); ; {
		seen, x, reviewed := mh.queue.inspect(j)
		reply := &wirepb.MirrorReply{BytesDone: seen.bytesDone, BytesLeft: seen.bytesLeft}
		failure := seen.err
		pending := seen.cancel != nil // The change of a step that runs may not be on disk yet.
		var err error
		if x.file, err = mh.files.File(f); err != nil {
			return nil, err
		}
		p, stuck := x.plan(), false
		for s := range stepSettle {
			willRun := p.needs[s] && seen.retry[s].count < giveUpAfter
			pending = pending || willRun
			stuck = stuck || p.needs[s]
		}
		if !pending && !stuck {
			failure = cmp.Or(mh.whyDegraded(x), x.whyUncoded())
		}
		var closed <-chan time.Time
		// A close is reported in the background, and nothing announces it here. The first request gives the kernel time
		// to pass it to the client.
		if errors.Is(failure, errWritten) && (first || mh.files.WritersAreLeaving(ctx, f)) {
			pending = true
			closed = time.After(busyTick / 10)
		}
		if !pending && (failure == nil || !x.expectsOST()) {
			mh.queue.consider(f, func(j *job) { j.codeUntil = time.Time{} }) // What is written next waits for ec_delay.
			if failure != nil {
				reply.Problem = []byte(failure.Error())
			}
			return reply, nil
		}
		select {
		case <-reviewed:
		case <-closed:
			mh.queue.consider(f, nil)
		case <-timeout:
			reply.Cursor = []byte{1}
			return reply, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// whyDegraded says why a file without transfers lacks a copy in sync; nil if it lacks none.
func (mh *mirrorHandler) whyDegraded(x situation) error {
	for s := range stripesOf(&x.file.Layout) {
		good := s.filter(inSync)
		if len(good) > 0 && !slices.ContainsFunc(good, func(c layout.Copy) bool { return !x.osts[c.OST].away }) {
			return fmt.Errorf("every copy in sync is on an OST that is down: start %s", mh.osts.link(good[0].OST).Name())
		}
		if len(good) >= len(s.mirrors) {
			continue
		}
		for _, c := range s.copies {
			if o := x.osts[c.OST]; o.away && !o.overdue {
				return fmt.Errorf("%s is down: start it, or run lctl drain %[1]s to make its copies elsewhere now",
					mh.osts.link(c.OST).Name())
			}
		}
		return x.obstacle(s)
	}
	for s := range shardsOf(&x.file.Layout) {
		o, present := s.component.ShardAt(s.index)
		if ost := x.osts[o.OST]; present && ost.away && !ost.overdue {
			return fmt.Errorf("%s is down: start it, or run lctl drain %[1]s to make its objects elsewhere now",
				mh.osts.link(o.OST).Name())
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
