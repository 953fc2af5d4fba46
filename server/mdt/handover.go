package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// This file lets a new small file pass from its creator to a reader without a callback (docs/design-locks.md, "Hand-over").

// byCreate is writer.activation of a file's creator, until that opens, truncates or resumes the file.
const byCreate = 0

// markCreator follows the open of a new file.
func (t *openTable) markCreator(f fid.FID, x *export) {
	t.peek(f, func(v *openFile) {
		if w := v.find(x); w != nil {
			w.activation = byCreate
		}
	})
}

// stepDownCreator makes a file's creator idle. It reports false if a later request of that client, which may have overtaken the
// report, has made it active.
func (t *openTable) stepDownCreator(f fid.FID, x *export) (idle bool) {
	t.peek(f, func(v *openFile) {
		if w := v.find(x); w != nil && w.activation == byCreate {
			w.state = min(w.state, wire.WritersIdle)
			idle = true
		}
	})
	return idle
}

// isOnlyIdleWriter reports whether a client has stepped down, and no other client is a writer of the file.
func (t *openTable) isOnlyIdleWriter(f fid.FID, x *export) (is bool) {
	t.peek(f, func(v *openFile) {
		is = len(v.writers) == 1 && v.writers[0].x == x && v.writers[0].state != wire.WritersActive
	})
	return is
}

// recordHasData reports whether the size and mtime in a record are those of its bytes on the MDT.
func (h *Handler) recordHasData(n *record.Inode) bool {
	data := n.Data()
	return n.Size == uint64(data.Size) && attr.TimeOf(time.Unix(0, data.Mtime)).Compare(h.ns.Mtimes.AsOf(n)) <= 0
}

// onlyConfirms reports whether the last report of a writer tells nothing that readers do not have from its hand-over. They then keep
// their locks. Precondition: OPEN of the file is held.
func (s *sizeReports) onlyConfirms(f fid.FID, r *wirepb.SizeReport) bool {
	n := &s.inode
	if !s.h.opens.isOnlyIdleWriter(f, s.xs) || s.op.Txn.Get(f, n) != nil || !n.AllOnMDT(&s.layout) || !s.h.recordHasData(n) {
		return false
	}
	return !s.op.Txn.ApplyReport(n, sizeReport(r, s.op.By.Now), s.h.opens.standing(f, s.xs))
}
