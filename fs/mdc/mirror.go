package mdc

import (
	"context"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// mirroringMax bounds the users' MIRROR and TRASH requests in flight. Each holds a slot of the import while the MDT waits for locks, and this client may need
// a slot to give them back.
const mirroringMax = 3

// ManageMirrors sends a user's MIRROR request, and fills in its caller. It waits for its turn until ctx ends.
// Precondition: the caller has no lock pinned, and does not hold the file's layout: the MDT recalls this client's locks too.
func (m *MDC) ManageMirrors(ctx context.Context, c *Caller, q *wirepb.MirrorRequest, out *wirepb.MirrorReply) error {
	q.Caller = caller(c)
	return m.callRecalling(ctx, wire.OpMirror, q, out)
}

// Trash is ManageMirrors for a TRASH request.
func (m *MDC) Trash(ctx context.Context, c *Caller, q *wirepb.TrashRequest, out *wirepb.TrashReply) error {
	q.Caller = caller(c)
	return m.callRecalling(ctx, wire.OpTrash, q, out)
}

// callRecalling sends a request for which the MDT may recall this client's own locks.
func (m *MDC) callRecalling(ctx context.Context, op wire.Op, q, out rpc.Message) error {
	handover.WillWait(ctx)
	reads, _ := m.imp.InFlight()
	weight := int64(1)
	if reads < 2*mirroringMax { // max_rpcs_in_flight was lowered: one at a time.
		weight = mirroringMax
	}
	if err := m.mirroring.Acquire(ctx, weight); err != nil {
		return err
	}
	defer m.mirroring.Release(weight)
	_, err := m.call(ctx, op, q, out, nil)
	return err
}
