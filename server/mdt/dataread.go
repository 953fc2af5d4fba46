package mdt

import (
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// readData answers with bytes of a file's component on the MDT. It takes no lock: the client holds DOM, so only its own requests, and the
// file's end, can take a piece away meanwhile. Then it looks again.
func (o *op) readData() error {
	m := &o.req.readData
	f, err := o.decodeFor(m)
	if err != nil {
		return err
	}
	if m.Length > layout.MaxOnMDT {
		return status.Errorf(status.Invalid, "mdt: a read of %d bytes, at most %d", m.Length, layout.MaxOnMDT)
	}
	n := &o.child
	for tried := (record.Stamp{}); ; tried = n.Own {
		if err := o.txn.Get(f, n); err != nil {
			return err
		}
		if err != nil && n.Own == tried {
			if loss, _ := o.txn.Examine(f); loss.Err != nil { // The client hears of the read's own error.
				o.h.ns.Losses.Note(loss)
			}
			return err
		}
		if m.Length > 0 && (o.guard.policy == nil || o.xs.holds(f) == 0) { // A mount asks as root, which may be squashed.
			if err := record.Permission(&o.cred, n, record.Read); err != nil {
				return err
			}
		}
		if err = o.sendData(n, int(min(m.Offset, layout.MaxOnMDT)), int(m.Length)); err == nil {
			break
		}
	}
	o.deps.reads(n.Own)
	o.rep.readData.Data = o.putData(&o.rep.data, n)
	o.c.Reply = &o.rep.readData
	return nil
}

// sendData makes n's bytes from an offset on the bulk of the answer: up to the data's end, at most length.
func (o *op) sendData(n *record.Inode, offset, length int) error {
	d := n.Data()
	if length = min(length, d.Size-offset); length <= 0 {
		return nil
	}
	b := o.c.BulkBuffer(length)[:length]
	if err := o.txn.ReadAt(n.FID, &d, b, offset); err != nil {
		return err
	}
	o.c.ReplyBulk = b
	o.h.stats.readBytes.Add(int64(length))
	o.h.countBytes(o.caller.GetJob(), jobReadBytes, length, o.now)
	return nil
}

// putData fills m with what is known of n's bytes on the MDT, and returns it. It is empty for a file without such a component.
func (o *op) putData(m *wirepb.Data, n *record.Inode) *wirepb.Data {
	m.Size, m.Present, m.Version, m.Mtime, m.Gather = 0, nil, 0, 0, 0
	if end := n.OnMDT(); end > 0 {
		d := n.Data()
		m.Size, m.Present, m.Version, m.Mtime = uint64(d.Size), n.Present(), d.Version, d.Mtime
		if o.mayGather(n, int64(end)) {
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
