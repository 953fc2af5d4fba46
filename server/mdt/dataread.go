package mdt

import (
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// readData answers with bytes of a file's component on the MDT. It takes no lock: the client holds DOM, so only its own requests, and the
// file's end, can take a piece away meanwhile. Then it looks again.
func (q *request) readData() error {
	m := &q.req.readData
	f, err := q.decodeFor(m)
	if err != nil {
		return err
	}
	if m.Length > layout.MaxOnMDT {
		return status.Errorf(status.Invalid, "mdt: a read of %d bytes, at most %d", m.Length, layout.MaxOnMDT)
	}
	n := &q.child
	for tried := (record.Stamp{}); ; tried = n.Own {
		if err := q.op.Txn.Get(f, n); err != nil {
			return err
		}
		if err != nil && n.Own == tried {
			if loss, _ := q.op.Txn.Examine(f); loss.Err != nil { // The client hears of the read's own error.
				q.h.ns.Losses.Note(loss)
			}
			return err
		}
		if m.Length > 0 && (q.guard.policy == nil || q.xs.holds(f) == 0) { // A mount asks as root, which may be squashed.
			if err := posix.Permission(&q.cred, n.Posix(), posix.Read); err != nil {
				return err
			}
		}
		if err = q.sendData(n, int(min(m.Offset, layout.MaxOnMDT)), int(m.Length)); err == nil {
			break
		}
	}
	q.op.Deps.Reads(n.Own)
	q.rep.readData.Data = q.putData(&q.rep.data, n)
	q.c.Reply = &q.rep.readData
	return nil
}

// sendData makes n's bytes from an offset on the bulk of the answer: up to the data's end, at most length.
func (q *request) sendData(n *record.Inode, offset, length int) error {
	d := n.Data()
	if length = min(length, d.Size-offset); length <= 0 {
		return nil
	}
	b := q.c.BulkBuffer(length)[:length]
	if err := q.op.Txn.ReadAt(n.FID, &d, b, offset); err != nil {
		return err
	}
	q.c.ReplyBulk = b
	q.h.stats.readBytes.Add(int64(length))
	q.h.countBytes(q.caller.GetJob(), jobReadBytes, length, q.op.By.Now)
	return nil
}

// putData fills m with what is known of n's bytes on the MDT, and returns it. It is empty for a file without such a component.
func (q *request) putData(m *wirepb.Data, n *record.Inode) *wirepb.Data {
	m.Size, m.Present, m.Version, m.Mtime, m.Gather = 0, nil, 0, 0, 0
	if end := n.OnMDT(); end > 0 {
		d := n.Data()
		m.Size, m.Present, m.Version, m.Mtime = uint64(d.Size), n.Present(), d.Version, d.Mtime
		if q.mayGather(n, int64(end)) {
			m.Gather = uint64(end)
		}
	}
	return m
}

// knowsData refuses a file with a component on the MDT to a client that would take it for a hole.
func (s *export) knowsData(n *record.Inode) error {
	if n.OnMDT() > 0 && !s.peer.Features().Has(wire.FeatureData) {
		return errOldClient
	}
	return nil
}

var errOldClient = status.Errorf(status.NotSupport, "mdt: the file has data on the MDT, which takes a later version of the client")

// Records count space in the unit that the protocol states.
var _ [wire.DataBlock]byte = [record.DataBlock]byte{}
