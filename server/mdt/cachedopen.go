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
func closeAndCancel(o *op) error {
	m := &o.req.cancel
	if err := o.decode(m); err != nil {
		return err
	}
	if len(m.Closes) > wire.CancelsMax {
		return status.Errorf(status.Protocol, "mdt: %d closes in one CANCEL, at most %d", len(m.Closes), wire.CancelsMax)
	}
	var stillOpen []uint64
	o.locks.ahead = true // Operations that wait for OPEN may be waiting for this very request.
	for _, c := range m.Closes {
		f, err := anyFID(c.Seq, c.Oid)
		if err != nil {
			return err
		}
		if o.lockOne(f, ldlm.CW, ldlm.Open) == nil && !o.child.IsOrphan() {
			o.h.closeCached(o.xs, f, c.Handle)
		} else {
			stillOpen = append(stillOpen, c.Handle) // The last close of an orphan needs a transaction.
		}
		o.locks.release()
	}
	err := o.h.ldlm.Serve(o.e, o.xs.locks, o.c)
	if r, ok := o.c.Reply.(*wirepb.CancelReply); ok {
		r.StillOpen = stillOpen
	}
	return err
}
