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
	"github.com/strakefs/strake/store"
)

// close ends an open, with what the client knows of the file's size. A handle that is not known, of an earlier life of the
// target, is closed already.
func (o *op) close() error {
	m := &o.req.close
	if err := o.decode(m); err != nil {
		return err
	}
	r := m.Report
	if r == nil {
		r = &wirepb.SizeReport{}
	}
	if err := o.grants.cancels(m.Cancels); err != nil {
		return err
	}
	r.Seq, r.Oid, r.Handle = m.Seq, m.Oid, m.Handle
	o.req.oneSize[0] = r
	return o.report(o.req.oneSize[:])
}

// reportSizes takes the reports and closes of many files.
func (o *op) reportSizes() error {
	m := &o.req.reports
	if err := o.decode(m); err != nil {
		return err
	}
	return o.report(m.Reports)
}

// reportBatch bounds the files of one report: their locks are all held at once, and they are one transaction, so that one replay brings
// them all back.
const reportBatch = 128

// report applies size reports.
func (o *op) report(reports []*wirepb.SizeReport) error {
	if len(reports) > reportBatch {
		return status.Errorf(status.TooBig, "mdt: reports of %d files at once, %d are the most", len(reports), reportBatch)
	}
	l, err := loadOf(reports)
	if err != nil {
		return err
	}
	err = o.throttle(!l.check)
	full := l.check && errors.Is(err, store.ErrNoSpace)
	if full {
		err = o.throttle(true) // What takes no more space goes on.
	}
	if err != nil {
		return err
	}
	if o.again.on {
		return o.replayReports(reports)
	}
	defer o.reserved.moved()
	for again := true; again; {
		if err := o.lockReported(reports, l); err != nil {
			return err
		}
		if err := o.readReported(reports, full); err != nil {
			return err
		}
		if again, err = o.reserved.allow(o.ctx(), &o.locks); err != nil {
			return err
		}
	}
	if err := o.deps.agree(); err != nil {
		return err
	}
	for i, r := range reports {
		if err := o.reportOne(&o.reported[i], r); err != nil {
			return err
		}
	}
	return o.commitReport(reports, l)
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
func (o *op) commitReport(reports []*wirepb.SizeReport, l load) error {
	if o.txn.Tx.Empty() && l.files == 0 {
		return o.commit(nil)
	}
	m := &o.rep.report
	m.Recovery, m.Data = nil, slices.Grow(m.Data[:0], l.files)[:l.files]
	rest := m.Data
	for i, r := range reports {
		if len(r.Data) == 0 {
			continue
		}
		if rest[0] == nil {
			rest[0] = &wirepb.Data{}
		}
		o.putData(rest[0], &o.reported[i].Inode)
		o.h.countBytes(r.Job, jobWriteBytes, bytesOf(r), o.now)
		rest = rest[1:]
	}
	o.h.stats.writeBytes.Add(int64(l.bytes))
	if err := o.commit(m); err != nil {
		return err
	}
	n := store.Transno(o.c.Transno)
	for i, r := range reports {
		f := &o.reported[i]
		if f.changed {
			o.h.reports.note(f.FID, n)
		}
		if len(r.Data) > 0 {
			o.h.sharing.finished(o.client, n)
		} else if r.Done {
			o.h.sharing.finished(o.client, f.Own.Transno)
		}
	}
	return nil
}

// reportBits is what a report locks of its file: UPDATE only if it changes the size, the times or what ends with the last
// close, so that a close takes no lock from those who cache attributes. A recount takes it from a writer, who asks the OSTs from then on.
func (o *op) reportBits(f fid.FID, r *wirepb.SizeReport) (ldlm.Bits, error) {
	if r.Done || isRecount(r) {
		return opened, nil
	}
	n := &o.other
	err := o.txn.Get(f, n)
	switch {
	case errors.Is(err, status.Stale), mdd.IsDamaged(err):
		return ldlm.Open, nil
	case err != nil:
		return 0, err
	case n.Nlink == 0, n.IsFile() && !o.x.ReadOnly && o.txn.ApplyReport(n, sizeReport(r, o.now), o.h.opens.standing(f, o.xs)):
		return opened, nil
	}
	return ldlm.Open, nil
}

// namedNonFile reports whether r is of a directory or symbolic link that has a name. Its report never waits for UPDATE.
func (o *op) namedNonFile(f fid.FID, r *wirepb.SizeReport) bool {
	n := &o.other
	return attr.Valid(r.Valid)&^attr.ValidAtime == 0 && !isRecount(r) && o.txn.Get(f, n) == nil && !n.IsFile() && n.Nlink > 0
}

// errLocksBusy is the answer to reports that bring data and would have to wait.
var errLocksBusy = status.Errorf(status.Busy, "mdt: a file of these reports is locked: send their data alone")

// lockReported locks the files of a batch. With data it waits for no client, nor behind who does: that one may be waiting for these bytes.
// Data alone changes nothing that clients cache under UPDATE, so only operations that run are in its way.
func (o *op) lockReported(reports []*wirepb.SizeReport, l load) error {
	o.locks.ahead = l.files > 0
	bits := ldlm.Open
	for {
		o.locks.reset()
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
				o.locks.child(f, ldlm.EX, ldlm.Open, false)
				o.locks.beside(f, ldlm.CR, ldlm.Update)
			case r.Done || len(r.Data) > 0:
				o.locks.child(f, ldlm.EX, opened, false)
			case bits == opened && o.namedNonFile(f, r):
				spared = true
				o.locks.child(f, ldlm.EX, ldlm.Open, false)
			default:
				o.locks.child(f, ldlm.EX, bits, false)
			}
		}
		if l.files > 0 && !l.pure {
			if o.deps.list = o.deps.list[:0]; !o.locks.try(o.ctx()) {
				return errLocksBusy
			}
		} else if err := o.lockAll(); err != nil || l.pure {
			return err
		}
		if bits == opened && !spared {
			return nil
		}
		enough := true
		for _, r := range reports {
			f := reportFID(r)
			b, err := o.reportBits(f, r)
			if err != nil {
				return err
			}
			enough = enough && b&^o.locks.find(f).bits == 0
		}
		if enough {
			return nil
		}
		bits = opened // Of all files: the next attempt is the last, unless a directory is removed meanwhile.
		o.locks.release()
	}
}

// readReported reads the files of a batch, and begins their transaction with the data. Up to here a request can be refused as a whole.
func (o *op) readReported(reports []*wirepb.SizeReport, full bool) error {
	o.beginTx()
	o.reported, o.reserved.needed = slices.Grow(o.reported[:0], len(reports))[:len(reports)], o.reserved.needed[:0]
	for i, r := range reports {
		f := &o.reported[i]
		*f = reportedFile{}
		f.FID = reportFID(r)
		err := o.txn.Get(f.FID, &f.Inode)
		if f.gone = mdd.IsGone(err) || mdd.IsDamaged(err) && len(r.Data) == 0; f.gone {
			continue // Unlinked meanwhile, and what was written to it is gone. A damaged one is closed, and holds up no other.
		}
		if err == nil && o.guard.policy.Confined() {
			o.guard.confine(f.FID, r)
		}
		if err == nil && len(r.Data) > 0 {
			err = o.takeData(f, r, full)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// reportOne applies the report of one file, and closes its handle.
func (o *op) reportOne(file *reportedFile, r *wirepb.SizeReport) error {
	n, f := &file.Inode, file.FID
	o.txn.ChargeSpace(n, file.grown)
	closed, closes := o.xs.dropHandle(r.Handle, f)
	if closes && record.Writes(closed.flags) {
		o.h.opens.closeWrite(f, o.xs)
		o.trackClose(closed)
	}
	st := o.h.opens.standing(f, o.xs)
	if r.Done {
		if st.Writer && layout.IsUnsettled(n.Layout) {
			o.h.healing.periods.leaves(f, o.x.UUID)
		}
		st = o.h.opens.doneWriter(f, o.xs, r.SetattrGen)
		if r.Downgrade != 0 && !o.h.opens.isWriter(f, o.xs) { // An open that has overtaken the report relies on the write lock.
			o.grants.setDataMode(f, r.Downgrade, ldlm.PR)
		}
	}
	if closes {
		o.h.stats.opens.Add(-1)
		if o.h.opens.close(f) == 0 && n.IsOrphan() && !file.gone {
			o.txn.DeleteOrphan(f)
			return o.txn.Destroy(n)
		}
	}
	if file.gone || o.x.ReadOnly {
		return nil
	}
	if !n.IsFile() {
		return o.tryAtime(n, r)
	}
	if isRecount(r) {
		o.h.opens.recounted(f, mdd.Recount{Blocks: r.Blocks, At: r.BlocksAt})
	}
	changed := len(r.Data) > 0
	// Without UPDATE the report changed nothing when it was looked at, and others may have changed the record since.
	if o.locks.find(f).bits&ldlm.Update != 0 {
		changed = o.txn.ApplyReport(n, sizeReport(r, o.now), st) || changed
		if st.Writer && attr.Valid(r.Valid).Has(attr.ValidSize) {
			o.h.opens.sized(f, r.BlocksAt)
		}
	}
	if n.SizeValid {
		o.h.ns.Mtimes.Forget(f)
	}
	if changed {
		stamped := len(r.Data) > 0 || o.h.sharing.level.Load() == shareReads
		o.txn.PutReported(n, stamped)
		o.outcomes.add(n, stamped)
		file.changed = true
	}
	return nil
}

// isRecount reports whether r tells blocks alone: those that OSTs have counted anew.
func isRecount(r *wirepb.SizeReport) bool { return r.Valid == 0 && r.BlocksAt != 0 }

// tryAtime moves the access time of a directory or symbolic link to that of a report, unless another client caches its attributes or an operation works on
// it. Waiting for that client would hold up all closes of the batch.
func (o *op) tryAtime(n *record.Inode, r *wirepb.SizeReport) error {
	report := sizeReport(r, o.now)
	if !report.ApplyAtime(n) {
		return nil
	}
	if o.locks.find(n.FID).bits&ldlm.Update == 0 {
		if !o.locks.tryBeside(o.ctx(), n.FID, ldlm.EX, ldlm.Update) {
			return nil
		}
		// Others may have changed the record before the lock was taken.
		if err := o.txn.Get(n.FID, n); err != nil || !report.ApplyAtime(n) {
			return err
		}
	}
	o.txn.PutAtime(n)
	return nil
}

// sizeReport takes a report from the wire.
func sizeReport(r *wirepb.SizeReport, now attr.Time) *mdd.SizeReport {
	return &mdd.SizeReport{Valid: attr.Valid(r.Valid), Size: r.Size, Blocks: r.Blocks, BlocksAt: r.BlocksAt, SetattrGen: r.SetattrGen, MtimeAgeNs: r.MtimeAgeNs,
		Atime: attr.Time{Sec: r.AtimeSec, Nsec: r.AtimeNsec}, Mtime: attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}, Received: now}
}

// trackClose writes down that a handle which was open for write is closed, and what a replay needs to write it again.
func (o *op) trackClose(h handle) {
	if !record.Writes(h.flags) || !o.txn.Logs(changelog.Close) {
		return
	}
	o.txn.LogClose(h.fid, h.uid, h.gid)
	o.outcomes.addClose(h)
}
