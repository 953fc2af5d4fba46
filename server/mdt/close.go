package mdt

import (
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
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
		return q.replayReports(reports)
	}
	defer q.reserved.moved()
	for again := true; again; {
		if err := q.lockReported(reports, l); err != nil {
			return err
		}
		if err := q.readReported(reports, full); err != nil {
			return err
		}
		if again, err = q.reserved.allow(q.ctx(), &q.op); err != nil {
			return err
		}
	}
	if err := q.op.Deps.Agree(q.ctx()); err != nil {
		return err
	}
	for i, r := range reports {
		if err := q.reportOne(&q.reported[i], r); err != nil {
			return err
		}
	}
	return q.commitReport(reports, l)
}

// reportedFile is the file of one report while its batch is applied.
type reportedFile struct {
	record.Inode
	// gone says that it is not there: only its FID is set.
	gone bool
	// changed says that the report has changed its record.
	changed bool
	// grown is how much more space its data takes after the report.
	grown int64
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
		q.putData(rest[0], &q.reported[i].Inode)
		q.h.countBytes(r.Job, jobWriteBytes, bytesOf(r), q.op.By.Now)
		rest = rest[1:]
	}
	q.h.stats.writeBytes.Add(int64(l.bytes))
	if err := q.commit(m); err != nil {
		return err
	}
	n := store.Transno(q.c.Transno)
	for i, r := range reports {
		f := &q.reported[i]
		if f.changed {
			q.h.reports.Note(f.FID, n)
		}
		if len(r.Data) > 0 {
			q.h.ops.Sharing.Finished(q.op.By.Client, n)
		} else if r.Done {
			q.h.ops.Sharing.Finished(q.op.By.Client, f.Own.Transno)
		}
	}
	return nil
}

// reportBits is what a report locks of its file: UPDATE only if it changes the size, the times or what ends with the last
// close, so that a close takes no lock from those who cache attributes. A recount takes it from a writer, who asks the OSTs from then on.
func (q *request) reportBits(f fid.FID, r *wirepb.SizeReport) (ldlm.Bits, error) {
	if r.Done || isRecount(r) {
		return mdop.WriterBits, nil
	}
	n := &q.other
	err := q.op.Txn.Get(f, n)
	switch {
	case errors.Is(err, status.Stale), mdd.IsDamaged(err):
		return ldlm.Open, nil
	case err != nil:
		return 0, err
	case n.Nlink == 0, n.IsFile() && !q.x.ReadOnly && q.op.Txn.ApplyReport(n, sizeReport(r, q.op.By.Now), q.h.opens.standing(f, q.xs)):
		return mdop.WriterBits, nil
	}
	return ldlm.Open, nil
}

// namedNonFile reports whether r is of a directory or symbolic link that has a name. Its report never waits for UPDATE.
func (q *request) namedNonFile(f fid.FID, r *wirepb.SizeReport) bool {
	n := &q.other
	return attr.Valid(r.Valid)&^attr.ValidAtime == 0 && !isRecount(r) && q.op.Txn.Get(f, n) == nil && !n.IsFile() && n.Nlink > 0
}

// errLocksBusy is the answer to reports that bring data and would have to wait.
var errLocksBusy = status.Errorf(status.Busy, "mdt: a file of these reports is locked: send their data alone")

// lockReported locks the files of a batch. With data it waits for no client, nor behind who does: that one may be waiting for these bytes.
// Data alone changes nothing that clients cache under UPDATE, so only operations that run are in its way.
func (q *request) lockReported(reports []*wirepb.SizeReport, l load) error {
	q.op.Locks.Ahead = l.files > 0
	bits := ldlm.Open
	for {
		q.op.Locks.Reset()
		spared := false
		for i, r := range reports {
			f, err := anyFID(r.Seq, r.Oid)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(reports[:i], func(r *wirepb.SizeReport) bool { return reportFID(r) == f }) {
				return status.Errorf(status.Protocol, "mdt: two reports of %v in one request", f)
			}
			switch {
			case l.pure:
				q.op.Locks.Child(f, ldlm.EX, ldlm.Open, false)
				q.op.Locks.Beside(f, ldlm.CR, ldlm.Update)
			case r.Done || len(r.Data) > 0:
				q.op.Locks.Child(f, ldlm.EX, mdop.WriterBits, false)
			case bits == mdop.WriterBits && q.namedNonFile(f, r):
				spared = true
				q.op.Locks.Child(f, ldlm.EX, ldlm.Open, false)
			default:
				q.op.Locks.Child(f, ldlm.EX, bits, false)
			}
		}
		if l.files > 0 && !l.pure {
			q.op.Deps.Reset()
			if !q.op.Locks.Try(q.ctx()) {
				return errLocksBusy
			}
		} else if err := q.op.LockAll(q.ctx()); err != nil || l.pure {
			return err
		}
		if bits == mdop.WriterBits && !spared {
			return nil
		}
		enough := true
		for _, r := range reports {
			f := reportFID(r)
			b, err := q.reportBits(f, r)
			if err != nil {
				return err
			}
			enough = enough && b&^q.op.Locks.Held(f) == 0
		}
		if enough {
			return nil
		}
		bits = mdop.WriterBits // Of all files: the next attempt is the last, unless a directory is removed meanwhile.
		q.op.Locks.Release()
	}
}

// readReported reads the files of a batch, and begins their transaction with the data. Up to here a request can be refused as a whole.
func (q *request) readReported(reports []*wirepb.SizeReport, full bool) error {
	q.op.Begin()
	q.reported, q.reserved.needed = slices.Grow(q.reported[:0], len(reports))[:len(reports)], q.reserved.needed[:0]
	for i, r := range reports {
		f := &q.reported[i]
		*f = reportedFile{}
		f.FID = reportFID(r)
		err := q.op.Txn.Get(f.FID, &f.Inode)
		if f.gone = mdd.IsGone(err) || mdd.IsDamaged(err) && len(r.Data) == 0; f.gone {
			continue // Unlinked meanwhile, and what was written to it is gone. A damaged one is closed, and holds up no other.
		}
		if err == nil && q.guard.policy.Confined() {
			q.guard.confine(f.FID, r)
		}
		if err == nil && len(r.Data) > 0 {
			err = q.takeData(f, r, full)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// reportOne applies the report of one file, and closes its handle.
func (q *request) reportOne(file *reportedFile, r *wirepb.SizeReport) error {
	n, f := &file.Inode, file.FID
	q.op.Txn.ChargeSpace(n, file.grown)
	closed, closes := q.xs.dropHandle(r.Handle, f)
	if closes && record.Writes(closed.flags) {
		q.h.opens.closeWrite(f, q.xs)
		if logClose(&q.op.Txn, closed) {
			q.outcomes.addClose(closed) // For a replay to write the record again.
		}
	}
	st := q.h.opens.standing(f, q.xs)
	if r.Done {
		if st.Writer && layout.IsUnsettled(n.Layout) {
			q.h.periods.WriterLeaves(f, q.x.UUID)
		}
		st = q.h.opens.doneWriter(f, q.xs, r.SetattrGen)
		if r.Downgrade != 0 && !q.h.opens.isWriter(f, q.xs) { // An open that has overtaken the report relies on the write lock.
			q.grants.setDataMode(f, r.Downgrade, ldlm.PR)
		}
	}
	if closes {
		q.h.stats.opens.Add(-1)
		if q.h.opens.close(f) == 0 && n.IsOrphan() && !file.gone {
			q.op.Txn.DeleteOrphan(f)
			return q.op.Txn.Destroy(n)
		}
	}
	if file.gone || q.x.ReadOnly {
		return nil
	}
	if !n.IsFile() {
		return q.tryAtime(n, r)
	}
	if isRecount(r) {
		q.h.opens.recounted(f, mdd.Recount{Blocks: r.Blocks, At: r.BlocksAt})
	}
	changed := len(r.Data) > 0
	// Without UPDATE the report changed nothing when it was looked at, and others may have changed the record since.
	if q.op.Locks.Held(f)&ldlm.Update != 0 {
		changed = q.op.Txn.ApplyReport(n, sizeReport(r, q.op.By.Now), st) || changed
		if st.Writer && attr.Valid(r.Valid).Has(attr.ValidSize) {
			q.h.opens.sized(f, r.BlocksAt)
		}
	}
	if n.SizeValid {
		q.h.ns.Mtimes.Forget(f)
	}
	if changed {
		stamped := len(r.Data) > 0 || q.h.ops.Sharing.Level.Load() == mdop.ShareReads
		q.op.Txn.PutReported(n, stamped)
		q.outcomes.add(n, stamped)
		file.changed = true
	}
	return nil
}

// isRecount reports whether r tells blocks alone: those that OSTs have counted anew.
func isRecount(r *wirepb.SizeReport) bool { return r.Valid == 0 && r.BlocksAt != 0 }

// tryAtime moves the access time of a directory or symbolic link to that of a report, unless another client caches its attributes or an operation works on
// it. Waiting for that client would hold up all closes of the batch.
func (q *request) tryAtime(n *record.Inode, r *wirepb.SizeReport) error {
	report := sizeReport(r, q.op.By.Now)
	if !report.ApplyAtime(n) {
		return nil
	}
	if q.op.Locks.Held(n.FID)&ldlm.Update == 0 {
		if !q.op.Locks.TryBeside(q.ctx(), n.FID, ldlm.EX, ldlm.Update) {
			return nil
		}
		// Others may have changed the record before the lock was taken.
		if err := q.op.Txn.Get(n.FID, n); err != nil || !report.ApplyAtime(n) {
			return err
		}
	}
	q.op.Txn.PutAtime(n)
	return nil
}

// sizeReport takes a report from the wire.
func sizeReport(r *wirepb.SizeReport, now attr.Time) *mdd.SizeReport {
	return &mdd.SizeReport{Valid: attr.Valid(r.Valid), Size: r.Size, Blocks: r.Blocks, BlocksAt: r.BlocksAt, SetattrGen: r.SetattrGen, MtimeAgeNs: r.MtimeAgeNs,
		Atime: attr.Time{Sec: r.AtimeSec, Nsec: r.AtimeNsec}, Mtime: attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}, Received: now}
}

// logClose adds the changelog's record of a close, if the handle was open for write, and reports whether it has.
func logClose(t *mdd.Txn, h handle) bool {
	if !record.Writes(h.flags) || !t.Logs(changelog.Close) {
		return false
	}
	t.LogClose(h.fid, h.uid, h.gid)
	return true
}
