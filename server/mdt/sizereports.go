package mdt

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/target"
)

// sizeReports makes one transaction of the reports of a CLOSE or REPORT_SIZES: data, sizes, times and closes. The
// request decodes them before, and publishes afterwards.
type sizeReports struct {
	h  *Handler
	x  *target.Export
	xs *export
	// The parts of the request that the reports work with.
	op       *mdop.Op
	guard    *guard
	grants   *grants
	reserved *reservations

	// files are those of the reports, in their order. outcomes is what the reports have made of them, for a replay.
	files    []reportedFile
	outcomes outcomes

	// Scratch memory.
	extents []mdd.Extent
	inode   record.Inode
	layout  layout.Layout
}

func (s *sizeReports) begin(h *Handler, x *target.Export, xs *export) {
	s.h = h
	s.x = x
	s.xs = xs
	s.outcomes = s.outcomes[:0]
}

// apply locks the files, and adds the reports to the transaction. full says that the device has only its reserve left.
// reserved.moved must follow.
func (s *sizeReports) apply(ctx context.Context, reports []*wirepb.SizeReport, l load, full bool) (err error) {
	for retry := true; retry; {
		if err := s.lock(ctx, reports, l); err != nil {
			return err
		}
		if err := s.read(reports, full); err != nil {
			return err
		}
		if retry, err = s.reserved.allow(ctx, s.op); err != nil {
			return err
		}
	}
	if err := s.op.Deps.Agree(ctx); err != nil {
		return err
	}
	for i, r := range reports {
		if err := s.applyOne(ctx, &s.files[i], r); err != nil {
			return err
		}
	}
	return nil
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

// reportBits is what a report locks of its file: UPDATE only if it changes the size, the times or what ends with the
// last close, so that a close takes no lock from those who cache attributes. A recount takes it from a writer, who asks
// the OSTs from then on.
func (s *sizeReports) reportBits(f fid.FID, r *wirepb.SizeReport) (ldlm.Bits, error) {
	if r.Done && s.onlyConfirms(f, r) {
		return ldlm.Open, nil
	}
	if r.Done || isRecount(r) {
		return mdop.WriterBits, nil
	}
	n := &s.inode
	err := s.op.Txn.Get(f, n)
	switch {
	case errors.Is(err, status.Stale), mdd.IsDamaged(err):
		return ldlm.Open, nil
	case err != nil:
		return 0, err
	case n.Nlink == 0:
		return mdop.WriterBits, nil
	case !n.IsFile() || s.x.ReadOnly || f.IsAlias():
	case s.op.Txn.ApplyReport(n, sizeReport(r, s.op.By.Now), s.h.opens.standing(f, s.xs)):
		return mdop.WriterBits, nil
	}
	return ldlm.Open, nil
}

// namedNonFile reports whether r is of a directory or symbolic link that has a name. Its report never waits for UPDATE.
func (s *sizeReports) namedNonFile(f fid.FID, r *wirepb.SizeReport) bool {
	n := &s.inode
	onlyAtime := attr.Valid(r.Valid)&^attr.ValidAtime == 0 && !isRecount(r)
	return onlyAtime && s.op.Txn.Get(f, n) == nil && !n.IsFile() && n.Nlink > 0
}

// errLocksBusy is the reply to reports that bring data and would have to wait.
var errLocksBusy = status.Errorf(status.Busy, "mdt: a file of these reports is locked: send their data alone")

// lock locks the files of a batch. With data it waits for no client, nor behind who does: that one may be waiting for
// these bytes. Data alone changes nothing that clients cache under UPDATE, so only operations that run are in its way.
func (s *sizeReports) lock(ctx context.Context, reports []*wirepb.SizeReport, l load) error {
	s.op.Locks.Ahead = l.files > 0
	bits := ldlm.Open
	for {
		s.op.Locks.Reset()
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
			case l.pure, r.Done && l.files == 0 && bits == ldlm.Open && s.h.opens.isOnlyIdleWriter(f, s.xs):
				s.op.Locks.Child(f, ldlm.EX, ldlm.Open, false)
				s.op.Locks.Beside(f, ldlm.CR, ldlm.Update)
			case r.Done || len(r.Data) > 0:
				s.op.Locks.Child(f, ldlm.EX, mdop.WriterBits, false)
			case bits == mdop.WriterBits && s.namedNonFile(f, r):
				spared = true
				s.op.Locks.Child(f, ldlm.EX, ldlm.Open, false)
			default:
				s.op.Locks.Child(f, ldlm.EX, bits, false)
			}
		}
		if l.files > 0 && !l.pure {
			s.op.Deps.Reset()
			if !s.op.Locks.Try(ctx) {
				return errLocksBusy
			}
		} else if err := s.op.LockAll(ctx); err != nil || l.pure {
			return err
		}
		if bits == mdop.WriterBits && !spared {
			return nil
		}
		enough := true
		for _, r := range reports {
			f := reportFID(r)
			b, err := s.reportBits(f, r)
			if err != nil {
				return err
			}
			enough = enough && b&^s.op.Locks.Held(f) == 0
		}
		if enough {
			return nil
		}
		bits = mdop.WriterBits // Of all files: the next attempt is the last, unless a directory is removed meanwhile.
		s.op.Locks.Release()
	}
}

// read reads the files of a batch, and begins their transaction with the data. Up to here a request can be refused as a
// whole.
func (s *sizeReports) read(reports []*wirepb.SizeReport, full bool) error {
	s.op.Begin()
	s.files = slices.Grow(s.files[:0], len(reports))[:len(reports)]
	s.reserved.needed = s.reserved.needed[:0]
	for i, r := range reports {
		f := &s.files[i]
		*f = reportedFile{}
		f.FID = reportFID(r)
		err := s.op.Txn.Get(f.FID, &f.Inode)
		// If it was unlinked meanwhile, what was written to it is gone. A damaged one is closed, and holds up no other.
		f.gone = mdd.IsGone(err) || (mdd.IsDamaged(err) && len(r.Data) == 0)
		if f.gone {
			continue
		}
		if err == nil && s.guard.policy.Confined() {
			s.guard.confine(&f.Inode, r)
		}
		if err == nil && len(r.Data) > 0 {
			err = s.takeData(f, r, full)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// applyOne applies the report of one file, and closes its handle.
func (s *sizeReports) applyOne(ctx context.Context, file *reportedFile, r *wirepb.SizeReport) error {
	n, f := &file.Inode, file.FID
	s.op.Txn.Charges.AddSpace(n, file.grown)
	closed, closes := s.xs.dropHandle(r.Handle, f)
	if closes && posix.Writes(closed.flags) {
		s.h.opens.closeWrite(f, s.xs)
		if logClose(&s.op.Txn, closed) {
			s.outcomes.addClose(closed) // For a replay to write the record again.
		}
	}
	st := s.h.opens.standing(f, s.xs)
	if r.Done {
		if st.Writer && layout.IsUnsettled(n.Layout) {
			s.h.periods.WriterLeaves(f, s.x.UUID)
		}
		st = s.h.opens.doneWriter(f, s.xs, r.SetattrGen)
		// An open that has overtaken the report relies on the write lock.
		if r.Downgrade != 0 && !s.h.opens.isWriter(f, s.xs) {
			s.grants.setDataMode(f, r.Downgrade, ldlm.PR)
		}
	}
	if closes {
		s.h.stats.opens.Add(-1)
		if s.h.opens.close(f) == 0 && n.IsOrphan() && !file.gone {
			s.op.Txn.DeleteOrphan(f)
			return s.op.Txn.Destroy(n)
		}
	}
	if file.gone || s.x.ReadOnly || f.IsAlias() {
		return nil
	}
	if !n.IsFile() {
		return s.tryAtime(ctx, n, r)
	}
	if isRecount(r) {
		s.h.opens.recounted(f, mdd.Recount{Blocks: r.Blocks, At: r.BlocksAt})
	}
	changed := len(r.Data) > 0
	// Without UPDATE the report changed nothing when it was looked at, and others may have changed the record since.
	// A last report has it in mode CR at least.
	if r.Done || s.op.Locks.Held(f)&ldlm.Update != 0 {
		changed = s.op.Txn.ApplyReport(n, sizeReport(r, s.op.By.Now), st) || changed
		if st.Writer && attr.Valid(r.Valid).Has(attr.ValidSize) {
			s.h.opens.sized(f, r.BlocksAt)
		}
	}
	if n.SizeValid {
		s.h.ns.Mtimes.Forget(n)
	}
	if changed {
		stamped := len(r.Data) > 0 || s.h.ops.Sharing.Level.Load() == mdop.ShareReads
		s.op.Txn.PutReported(n, stamped)
		s.outcomes.add(n, stamped)
		file.changed = true
	}
	return nil
}

// tryAtime moves the access time of a directory or symbolic link to that of a report, unless another client caches its
// attributes or an operation works on it. Waiting for that client would hold up all closes of the batch.
func (s *sizeReports) tryAtime(ctx context.Context, n *record.Inode, r *wirepb.SizeReport) error {
	report := sizeReport(r, s.op.By.Now)
	if !report.ApplyAtime(n) {
		return nil
	}
	if s.op.Locks.Held(n.FID)&ldlm.Update == 0 {
		if !s.op.Locks.TryBeside(ctx, n.FID, ldlm.EX, ldlm.Update) {
			return nil
		}
		// Others may have changed the record before the lock was taken.
		if err := s.op.Txn.Get(n.FID, n); err != nil || !report.ApplyAtime(n) {
			return err
		}
	}
	s.op.Txn.PutAtime(n)
	return nil
}

// takeData puts the data of a report into the transaction, and notes what limits have to allow for it. It changes
// nothing else, so the request can still be refused. full says that the device has only its reserve left.
func (s *sizeReports) takeData(f *reportedFile, r *wirepb.SizeReport, full bool) error {
	st := s.h.opens.standing(f.FID, s.xs)
	if !st.Writer {
		return status.Errorf(status.BadHandle, "mdt: data for %v from a client that is no writer of it", f.FID)
	}
	s.op.Deps.Behind(st.Swapped)
	before := f.Space()
	if err := s.op.Txn.WriteData(&f.Inode, s.extentsOf(r), r.DataMtime); err != nil {
		return err
	}
	f.grown = f.Space() - before
	if f.grown <= 0 || !r.Check {
		return nil
	}
	if full {
		return status.Errorf(status.NoSpace, "mdt: %s has no space for data", s.h.o.Name)
	}
	if !r.Exempt && !s.h.delegations.awaitsLink(&f.Inode) {
		s.reserved.needs(s.op.Txn.Charges.Accounts(&f.Inode), f.grown)
	}
	return nil
}

// extentsOf takes the data of a report from the wire. The result is valid until the next call.
func (s *sizeReports) extentsOf(r *wirepb.SizeReport) []mdd.Extent {
	s.extents = s.extents[:0]
	for _, x := range r.Data {
		s.extents = append(s.extents, mdd.Extent{Offset: x.Offset, Zeros: x.Zeros, Bytes: x.Bytes, Cut: x.Cut})
	}
	return s.extents
}

// replay applies the outcomes of reports, each with its data. What they closed is closed: no handle comes back for it.
func (s *sizeReports) replay(reports []*wirepb.SizeReport, first []byte) error {
	s.op.Locks.Reset()
	s.op.Begin()
	for b := first; len(b) > 0; b = b[outcomeSize:] {
		if err := s.replayOutcome(b[:outcomeSize], reports); err != nil {
			return err
		}
	}
	return nil
}

// replayOutcome applies one. A file that is not there, or not for this client to write, is left alone; where another
// truncate, or another time that was set, was lost or came instead, nobody knows the size.
func (s *sizeReports) replayOutcome(b []byte, reports []*wirepb.SizeReport) error {
	be := binary.BigEndian
	f, err := anyFID(be.Uint64(b), be.Uint32(b[8:]))
	if err != nil {
		return err
	}
	if b[12]&outcomeClose != 0 {
		if s.op.Txn.Logs(changelog.Close) {
			s.op.Txn.LogClose(f, be.Uint32(b[13:]), be.Uint32(b[17:]))
		}
		return nil
	}
	n := &s.inode
	if err := s.op.Txn.Get(f, n); err != nil {
		if mdd.IsGone(err) || mdd.IsDamaged(err) { // The other files of the batch keep their outcomes.
			return nil
		}
		return err
	}
	size := be.Uint64(b[17:])
	if !n.IsFile() || size > attr.SizeMax || s.x.ReadOnly {
		return nil
	}
	written := s.replayData(n, reports)
	stamped := written || b[12]&outcomeUnstamped == 0
	if be.Uint32(b[13:]) != n.SetattrGen {
		if n.SizeValid || written {
			n.SizeValid = false
			s.op.Txn.PutReported(n, stamped)
		}
		return nil
	}
	was := n.Attr
	n.Size = size
	n.Blocks = be.Uint64(b[25:])
	n.SizeValid = b[12]&record.StateSizeValid != 0
	if n.SizeValid && n.AllOnMDT(&s.layout) {
		n.Size = uint64(n.Data().Size) // Less than then, if a client stays away that had written its end.
	}
	n.State = n.State&^record.StateMtimeSet | b[12]&record.StateMtimeSet
	n.Atime = record.GetTime(b[33:])
	n.Mtime = record.GetTime(b[45:])
	n.Ctime = record.GetTime(b[57:]).Later(n.Ctime)
	if n.Atime.Nsec >= 1e9 || n.Mtime.Nsec >= 1e9 || n.Ctime.Nsec >= 1e9 {
		return status.Errorf(status.Protocol, "mdt: a replay with times of no clock")
	}
	n.NoteReport(&was)
	s.op.Txn.PutReported(n, stamped)
	return nil
}

// replayData writes what the reports of a replay bring for n, and tells whether there is any. Bytes for a component
// that the file does not have are left out, so that those of other files are not refused with them: that takes a lost
// exchange of layouts, which commit on share rules out.
func (s *sizeReports) replayData(n *record.Inode, reports []*wirepb.SizeReport) bool {
	i := slices.IndexFunc(reports, func(r *wirepb.SizeReport) bool { return reportFID(r) == n.FID })
	if i < 0 || len(reports[i].Data) == 0 {
		return false
	}
	before := n.Space()
	err := s.op.Txn.WriteData(n, s.extentsOf(reports[i]), reports[i].DataMtime)
	reports[i].Seq = 0 // Once, however many outcomes name the file.
	if err != nil {
		s.h.stats.vbrRefused.Inc()
		s.h.log.Error("data of a replay is lost", "target", s.h.o.Name, "peer", s.x.Peer, "err", err)
		return false
	}
	s.op.Txn.Charges.AddSpace(n, n.Space()-before)
	return true
}
