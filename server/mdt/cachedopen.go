package mdt

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file closes the opens for reading that clients keep under their locks. To the MDT these are ordinary handles. A client closes one in
// the request that gives the lock back, or in its own unlink or rename, so that the handle does not make an orphan of a removed file.

// closeCached closes a client's handle of f, unless it is 0, unknown, or open for writing.
// Precondition: OPEN of f is held, and f is no orphan.
func (h *Handler) closeCached(xs *export, f fid.FID, id uint64) {
	if id != 0 && !xs.canWrite(f, id) {
		h.dropOpen(xs, f, id)
	}
}

// closeAndCancel does CANCEL: first its closes, then its locks.
func closeAndCancel(q *request) error {
	m := &q.req.cancel
	if err := q.decode(m); err != nil {
		return err
	}
	if len(m.Closes) > wire.CancelsMax {
		return status.Errorf(status.Protocol, "mdt: %d closes in one CANCEL, at most %d", len(m.Closes), wire.CancelsMax)
	}
	var stillOpen []uint64
	q.op.Locks.Ahead = true // Operations that wait for OPEN may be waiting for this very request.
	for _, c := range m.Closes {
		f, err := anyFID(c.Seq, c.Oid)
		if err != nil {
			return err
		}
		if q.lockOne(f, ldlm.CW, ldlm.Open) == nil && !q.child.IsOrphan() {
			q.h.closeCached(q.xs, f, c.Handle)
		} else {
			stillOpen = append(stillOpen, c.Handle) // The last close of an orphan needs a transaction.
		}
		q.op.Locks.Release()
	}
	err := q.h.ldlm.Serve(q.op.Env, q.xs.locks, q.c)
	if r, ok := q.c.Reply.(*wirepb.CancelReply); ok {
		r.StillOpen = stillOpen
	}
	return err
}
