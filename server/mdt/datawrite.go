package mdt

import (
	"slices"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// load is what the reports of one request bring.
type load struct {
	// files is how many reports have data, bytes how much.
	files, bytes int
	// pure: they say nothing else. check: one of them may be refused for want of space.
	pure, check bool
}

// loadOf sums up what reports bring, and refuses more than a request may.
func loadOf(reports []*wirepb.SizeReport) (load, error) {
	l, extents := load{pure: true}, 0
	for _, r := range reports {
		l.pure = l.pure && len(r.Data) > 0 && r.Valid == 0 && !r.Done && r.Handle == 0
		if len(r.Data) > 0 {
			l.files, l.bytes, extents = l.files+1, l.bytes+bytesOf(r), extents+len(r.Data)
			l.check = l.check || r.Check
		}
	}
	if l.bytes > wire.DataMax || extents > wire.DataExtentsMax {
		return l, status.Errorf(status.TooBig, "mdt: %d bytes of data in %d extents at once, %d in %d are the most", l.bytes, extents, wire.DataMax, wire.DataExtentsMax)
	}
	return l, nil
}

func bytesOf(r *wirepb.SizeReport) (size int) {
	for _, x := range r.Data {
		size += len(x.Bytes)
	}
	return size
}

// takeData puts the data of a report into the transaction, and notes what limits have to allow for it. It changes nothing else, so the
// request can still be refused. full says that the device has only its reserve left.
func (q *request) takeData(f *reportedFile, r *wirepb.SizeReport, full bool) error {
	st := q.h.opens.standing(f.FID, q.xs)
	if !st.Writer {
		return status.Errorf(status.BadHandle, "mdt: data for %v from a client that is no writer of it", f.FID)
	}
	q.op.Deps.Behind(st.Swapped)
	before := f.Space()
	if err := q.op.Txn.WriteData(&f.Inode, q.extentsOf(r), r.DataMtime); err != nil {
		return err
	}
	if f.grown = f.Space() - before; f.grown <= 0 || !r.Check {
		return nil
	}
	if full {
		return status.Errorf(status.NoSpace, "mdt: %s has no space for data", q.h.o.Name)
	}
	if !r.Exempt {
		q.reserved.needs(q.op.Txn.Accounts(&f.Inode), f.grown)
	}
	return nil
}

// replayData writes what the reports of a replay bring for n, and tells whether there is any. Bytes for a component that the file does not have are
// left out, so that those of other files are not refused with them: that takes a lost exchange of layouts, which commit on share rules out.
func (q *request) replayData(n *record.Inode, reports []*wirepb.SizeReport) bool {
	i := slices.IndexFunc(reports, func(r *wirepb.SizeReport) bool { return reportFID(r) == n.FID })
	if i < 0 || len(reports[i].Data) == 0 {
		return false
	}
	before := n.Space()
	err := q.op.Txn.WriteData(n, q.extentsOf(reports[i]), reports[i].DataMtime)
	reports[i].Seq = 0 // Once, however many outcomes name the file.
	if err != nil {
		q.h.stats.vbrRefused.Inc()
		q.h.log.Error("data of a replay is lost", "target", q.h.o.Name, "peer", q.x.Peer, "err", err)
		return false
	}
	q.op.Txn.ChargeSpace(n, n.Space()-before)
	return true
}

// extentsOf takes the data of a report from the wire. The result is valid until the next call.
func (q *request) extentsOf(r *wirepb.SizeReport) []mdd.Extent {
	q.extents = q.extents[:0]
	for _, x := range r.Data {
		q.extents = append(q.extents, mdd.Extent{Offset: x.Offset, Zeros: x.Zeros, Bytes: x.Bytes, Cut: x.Cut})
	}
	return q.extents
}
