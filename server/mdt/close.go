package mdt

import (
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/store"
)

// close ends an open, with what the client knows of the file's size. A handle that is not known, of an earlier life of the
// target, is closed already.
func (q *request) close() error {
	m := &q.req.close
	if err := q.decode(m); err != nil {
		return err
	}
	r := m.Report
	if r == nil {
		r = &wirepb.SizeReport{}
	}
	if err := q.grants.cancels(m.Cancels); err != nil {
		return err
	}
	r.Seq, r.Oid, r.Handle = m.Seq, m.Oid, m.Handle
	q.req.oneSize[0] = r
	return q.report(q.req.oneSize[:])
}

// reportSizes takes the reports and closes of many files.
func (q *request) reportSizes() error {
	m := &q.req.reports
	if err := q.decode(m); err != nil {
		return err
	}
	if err := q.grants.cancels(m.Cancels); err != nil {
		return err
	}
	return q.report(m.Reports)
}

// reportBatch bounds the files of one report: their locks are all held at once, and they are one transaction, so that one replay brings
// them all back.
const reportBatch = 128

// report applies size reports.
func (q *request) report(reports []*wirepb.SizeReport) error {
	if len(reports) > reportBatch {
		return status.Errorf(status.TooBig, "mdt: reports of %d files at once, %d are the most", len(reports), reportBatch)
	}
	l, err := loadOf(reports)
	if err != nil {
		return err
	}
	err = q.op.Admit(q.ctx(), roomFor(!l.check))
	full := l.check && errors.Is(err, store.ErrNoSpace)
	if full {
		err = q.op.Admit(q.ctx(), mdop.Reserve) // What takes no more space goes on.
	}
	if err != nil {
		return err
	}
	if q.replay.on {
		if err := q.sizes.replay(reports, q.replay.outcomes); err != nil {
			return err
		}
		return q.commit(nil)
	}
	defer q.reserved.moved()
	if err := q.sizes.apply(q.ctx(), reports, l, full); err != nil {
		return err
	}
	return q.commitReport(reports, l)
}

func reportFID(r *wirepb.SizeReport) fid.FID { return fid.FID{Seq: fid.Seq(r.Seq), OID: r.Oid} }

// commitReport publishes with the outcomes, if anything has changed, and with what has become of data.
func (q *request) commitReport(reports []*wirepb.SizeReport, l load) error {
	if q.op.Txn.Tx.Empty() && l.files == 0 {
		return q.commit(nil)
	}
	m := &q.rep.report
	m.Recovery, m.Data = nil, slices.Grow(m.Data[:0], l.files)[:l.files]
	rest := m.Data
	for i, r := range reports {
		if len(r.Data) == 0 {
			continue
		}
		if rest[0] == nil {
			rest[0] = &wirepb.Data{}
		}
		q.putData(rest[0], &q.sizes.files[i].Inode)
		q.h.countBytes(r.Job, jobWriteBytes, bytesOf(r), q.op.By.Now)
		rest = rest[1:]
	}
	q.h.stats.writeBytes.Add(int64(l.bytes))
	if err := q.commit(m); err != nil {
		return err
	}
	if q.x.Features().Has(wire.FeatureLocalOpens) {
		q.attachFinalAttrs(reports)
	}
	n := store.Transno(q.c.Transno)
	for i, r := range reports {
		f := &q.sizes.files[i]
		if f.changed {
			q.h.reports.Note(f.FID, n)
		}
		// After the bytes are published: the downgrade grants the locks of waiting readers.
		if r.StepDown && q.h.opens.stepDownCreator(f.FID, q.xs) {
			q.grants.setDataMode(f.FID, r.Downgrade, ldlm.PR)
		}
		if len(r.Data) > 0 {
			q.h.ops.Sharing.Finished(q.op.By.Client, n)
		} else if r.Done {
			q.h.ops.Sharing.Finished(q.op.By.Client, f.Own.Transno)
		}
	}
	return nil
}

// attachFinalAttrs adds the attributes of the files that have no writer left to a reply that was published. They would make the
// reply slot, which is written to disk, several times as large.
func (q *request) attachFinalAttrs(reports []*wirepb.SizeReport) {
	m := &q.rep.finalAttrs
	m.Attrs = slices.Grow(m.Attrs[:0], len(reports))[:len(reports)] // with the elements of earlier replies
	count := 0
	for i, r := range reports {
		f := &q.sizes.files[i]
		if !r.Done || !f.changed || !f.SizeValid || f.Nlink == 0 || f.InTrash() {
			continue
		}
		if m.Attrs[count] == nil {
			m.Attrs[count] = new(wirepb.Attr)
		}
		q.putAttr(m.Attrs[count], &f.Inode)
		count++
	}
	m.Attrs = m.Attrs[:count]
	if count > 0 {
		_ = extendReply(q.op.Env, q.c, m) // Without the attributes the client asks for them.
	}
}

// isRecount reports whether r tells blocks alone: those that OSTs have counted anew.
func isRecount(r *wirepb.SizeReport) bool { return r.Valid == 0 && r.BlocksAt != 0 }

// sizeReport takes a report from the wire.
func sizeReport(r *wirepb.SizeReport, now attr.Time) *mdd.SizeReport {
	return &mdd.SizeReport{Valid: attr.Valid(r.Valid), Size: r.Size, Blocks: r.Blocks, BlocksAt: r.BlocksAt, SetattrGen: r.SetattrGen, MtimeAgeNs: r.MtimeAgeNs,
		Atime: attr.Time{Sec: r.AtimeSec, Nsec: r.AtimeNsec}, Mtime: attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}, Received: now}
}

// logClose adds the changelog's record of a close, if the handle was open for write, and reports whether it has.
func logClose(t *mdd.Txn, h handle) bool {
	if !posix.Writes(h.flags) || !t.Logs(changelog.Close) {
		return false
	}
	t.LogClose(h.fid, h.uid, h.gid)
	return true
}
