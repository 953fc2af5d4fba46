package mdc

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// Bounds of the pause between two requests about a thaw. The pause is an eighth of the time waited so far.
const (
	thawPauseMin = 5 * time.Millisecond
	thawPauseMax = 250 * time.Millisecond
)

// AwaitThaw repeats a THAW or a CUT until the MDT has done it or refuses it, or ctx ends. No request is under way in the pauses, so a long
// thaw takes none of the client's slots.
func (m *MDC) AwaitThaw(ctx context.Context, q *wirepb.MirrorRequest) error {
	for began := time.Now(); ; {
		var reply wirepb.MirrorReply
		switch err := m.withOST(ctx, func() error { return m.ManageMirrors(ctx, new(Caller), q, &reply) }); {
		case status.Of(err) == status.Again: // The MDT has just started.
		case err != nil || len(reply.Cursor) == 0:
			return err
		default:
			q.Cursor = reply.Cursor
		}
		if err := handover.Await(ctx, time.After(min(max(time.Since(began)/8, thawPauseMin), thawPauseMax))); err != nil {
			return err
		}
	}
}

// Leased reports whether the MDT still leaves its locks to this client. It reads the clock, so it is right at once after the process has stood still.
func (m *MDC) Leased() bool {
	until := m.imp.LeasedUntil()
	return until.IsZero() || time.Now().Before(until)
}
