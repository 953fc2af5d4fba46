package mdt

import (
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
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
	if err := o.cancels(m.Cancels); err != nil {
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
	defer o.moved()
	for again := true; again; {
		if err := o.lockReported(reports, l); err != nil {
			return err
		}
		if err := o.readReported(reports, full); err != nil {
			return err
		}
		if again, err = o.allow(); err != nil {
			return err
		}
	}
	if err := o.agree(); err != nil {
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
	// grown is how much more space its data takes after the report.
	grown int64
}

func reportFID(r *wirepb.SizeReport) fid.FID { return fid.FID{Seq: fid.Seq(r.Seq), OID: r.Oid} }

// commitReport publishes with the outcomes, if anything has changed, and with what has become of data.
func (o *op) commitReport(reports []*wirepb.SizeReport, l load) error {
	if o.tx.Empty() && l.files == 0 {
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
		o.countBytes(r.Job, jobWriteBytes, bytesOf(r))
		rest = rest[1:]
	}
	o.h.stats.writeBytes.Add(int64(l.bytes))
	return o.commit(m)
}

// reportBits is what a report locks of its file: UPDATE only if it changes the size, the times or what ends with the last
// close, so that a close takes no lock from those who cache attributes. A recount takes it from a writer, who asks the OSTs from then on.
func (o *op) reportBits(f fid.FID, r *wirepb.SizeReport) (ldlm.Bits, error) {
	if r.Done || isRecount(r) {
		return opened, nil
	}
	n := &o.other
	err := o.get(f, n)
	switch {
	case errors.Is(err, status.Stale):
		return ldlm.Open, nil
	case err != nil:
		return 0, err
	case n.Nlink == 0, n.IsFile() && !o.x.ReadOnly && o.applyReport(n, r, o.h.opens.standing(f, o.xs)):
		return opened, nil
	}
	return ldlm.Open, nil
}

// namedNonFile reports whether r is of a directory or symbolic link that has a name. Its report never waits for UPDATE.
func (o *op) namedNonFile(f fid.FID, r *wirepb.SizeReport) bool {
	n := &o.other
	return attr.Valid(r.Valid)&^attr.ValidAtime == 0 && !isRecount(r) && o.get(f, n) == nil && !n.IsFile() && n.Nlink > 0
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
			if o.deps = o.deps[:0]; !o.locks.try(o.ctx()) {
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
	o.reported, o.needed = slices.Grow(o.reported[:0], len(reports))[:len(reports)], o.needed[:0]
	for i, r := range reports {
		f := &o.reported[i]
		*f = reportedFile{}
		f.FID = reportFID(r)
		err := o.get(f.FID, &f.Inode)
		if f.gone = stale(err); f.gone {
			continue // Unlinked meanwhile, and what was written to it is gone.
		}
		if err == nil && o.policy.Confined() {
			o.confine(f, r)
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
	o.chargeSpace(n, file.grown)
	closed, closes := o.xs.dropHandle(r.Handle, f)
	if closes && record.Writes(closed.flags) {
		o.h.opens.closeWrite(f, o.xs)
		o.trackClose(closed)
	}
	st := o.h.opens.standing(f, o.xs)
	if r.Done {
		st = o.h.opens.doneWriter(f, o.xs, r.SetattrGen)
	}
	if closes {
		o.h.stats.opens.Add(-1)
		if o.h.opens.close(f) == 0 && n.Nlink == 0 && !file.gone {
			o.deleteOrphan(f)
			return o.destroy(n)
		}
	}
	if file.gone || o.x.ReadOnly {
		return nil
	}
	if !n.IsFile() {
		return o.tryAtime(n, r)
	}
	if isRecount(r) {
		o.h.opens.recounted(f, recount{r.Blocks, r.BlocksAt})
	}
	changed := len(r.Data) > 0
	// Without UPDATE the report changed nothing when it was looked at, and others may have changed the record since.
	if o.locks.find(f).bits&ldlm.Update != 0 {
		changed = o.applyReport(n, r, st) || changed
		if st.writer && attr.Valid(r.Valid).Has(attr.ValidSize) {
			o.h.opens.sized(f, r.BlocksAt)
		}
	}
	if n.SizeValid {
		o.h.mtimes.forget(f)
	}
	if changed {
		o.put(n, false)
		o.outcome(n)
	}
	return nil
}

// isRecount reports whether r tells blocks alone: those that OSTs have counted anew.
func isRecount(r *wirepb.SizeReport) bool { return r.Valid == 0 && r.BlocksAt != 0 }

// applyReport moves size and times to what a writer says, and reports whether anything changed. Once nobody else has bytes
// that the size does not count, it is the file's. Of several writers each reports what it has seen in the end; the
// greatest of these is right, unless one of them has truncated it.
func (o *op) applyReport(n *record.Inode, r *wirepb.SizeReport, st standing) (changed bool) {
	valid := attr.Valid(r.Valid)
	was := n.Attr
	if c := st.recount; c.at != 0 && r.BlocksAt <= c.at && r.Blocks != c.blocks {
		st.whole = false // The writer's blocks are of before.
	}
	switch {
	case st.last && n.AllOnMDT(&o.tmpl): // Whoever has written it, the MDT knows.
		n.Size, n.Blocks, n.SizeValid = uint64(n.Data().Size), 0, true
	case isRecount(r):
		n.SizeValid = n.SizeValid && r.Blocks == n.Blocks
	case !valid.Has(attr.ValidSize) || r.Size > attr.SizeMax:
	case !n.SizeValid && !st.writer: // nothing that it knows counts any more
	case !n.SizeValid && st.several:
		if r.Size >= n.Size || !st.reported {
			n.Size = r.Size
		}
		if r.BlocksAt >= st.blocksAt {
			n.Blocks = r.Blocks
		}
		n.SizeValid = st.last && st.whole
	case !n.SizeValid:
		n.Size, n.Blocks = r.Size, r.Blocks
		n.SizeValid = st.last && st.whole
	case r.Size != n.Size, r.Blocks != n.Blocks:
		// A writer that this target does not know: its open was lost with a crash. What it wrote is on the OSTs, so they
		// are asked from now on.
		n.SizeValid = false
	}
	if r.MtimeNsec < 1e9 && r.AtimeNsec < 1e9 {
		o.reportTimes(n, r, valid)
	}
	return n.Attr != was
}

// reportTimes moves the times. Between reports mtime only grows, since writers report in any order. A time that utimes has chosen
// is moved only by a report that follows its setattr generation or is of a later write, and by the first one also back. An mtime that is the ctime was not
// chosen: there a later write counts, as it does for a stat that glimpses, though its writer has not heard of the generation.
func (o *op) reportTimes(n *record.Inode, r *wirepb.SizeReport, valid attr.Valid) {
	follows, chosen := r.SetattrGen == n.SetattrGen, n.Mtime != n.Ctime
	if valid.Has(attr.ValidMtime) && (follows || !chosen || o.writtenLater(n, r)) {
		t := attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}
		if chosen && n.State&record.StateMtimeSet != 0 || n.Mtime.Compare(t) < 0 {
			n.Mtime = t
			n.State &^= record.StateMtimeSet
		}
		n.Ctime = n.Ctime.Later(t)
	}
	o.reportAtime(n, r)
}
