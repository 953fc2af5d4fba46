package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
)

// open makes a handle. A first open for write, or O_TRUNC, clears size_valid in its own transaction; any other open changes
// nothing on disk.
func (q *request) open() error {
	m := &q.req.open
	if err := q.decode(m); err != nil {
		return err
	}
	f, err := q.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	if err := q.grants.cancels(m.Cancels); err != nil {
		return err
	}
	return q.openFID(f, m.Flags, m.Caller, m.Want, m.DataRoom)
}

// openFID opens an inode with the flags of open(2). room is how many of its bytes the answer may bring.
func (q *request) openFID(f fid.FID, flags uint32, caller *wirepb.Caller, want *wirepb.LockWant, room uint32) error {
	q.want = q.grants.wants(want, false)
	if err := q.as(caller); err != nil {
		return err
	}
	changes := posix.Writes(flags) || flags&posix.OTrunc != 0
	if changes {
		if q.x.ReadOnly || q.guard.frozen() || f.IsAlias() {
			return status.ReadOnly
		}
		if err := q.op.Admit(q.ctx(), mdop.Writing); err != nil {
			return err
		}
		if err := q.h.suspects.beforeWrite(q.ctx(), &q.op, f); err != nil {
			return err
		}
	}
	if flags&posix.OAccMode != posix.OWronly && flags&posix.OTrunc == 0 {
		q.askWriters(f)
	}
	n := &q.child
	if err := q.lockOpen(f, flags); err != nil {
		return err
	}
	if n.IsFile() && changes {
		q.op.Deps.Add(n.Own)
	} else {
		q.op.Deps.ReadsInode(n)
		if err := q.op.Deps.AgreeReads(q.ctx()); err != nil {
			return err
		}
	}
	if err := q.op.BeginAfter(q.ctx()); err != nil {
		return err
	}
	// What the size was worth before this open: a writer that knows it need not ask the OSTs.
	known := n.SizeValid || flags&posix.OTrunc != 0
	commit := (*request).commitGranted
	if changes && q.writerAwaitsCommit(n) {
		commit = (*request).commitNewWriter
	}
	var former recordedMtime
	if n.IsFile() && changes {
		former = q.mtimeOf(n)
		q.op.Txn.OpenForWrite(n, flags&posix.OTrunc != 0)
	}
	if q.replay.on {
		return q.commitGranted(q.entryReply(n)) // Its client hands the open back with REOPEN, if it has it still.
	}
	if n.IsFile() && flags&posix.OTrunc != 0 {
		q.h.opens.addTruncater(n, q.xs, former) // The client cuts the objects, and is a writer until it reports.
	}
	id, err := q.h.openHandle(q.xs, &q.cred, n, flags)
	if err != nil {
		return err
	}
	r := q.entryReply(n)
	r.Handle, r.Attr.SizeValid, r.SingleUse = id, known, q.guard.policy.Fenced()
	q.guard.ticket(r, f, modeOf(flags))
	q.grants.grantData(n, want, flags)
	if q.c.Header.Op == wire.OpOpen && posix.Writes(flags) && !appendsOnOSTs(n, flags) {
		_, others := q.h.opens.writers(f, q.xs) // Each stat by another writer would recall a write lock.
		r.Upgraded = !others && q.grants.setDataMode(f, q.req.open.Upgrade, ldlm.PW)
	}
	if appendsOnOSTs(n, flags) {
		room = 0
	}
	if size := r.Data.GetSize(); size > 0 && size <= uint64(room) && posix.Permission(&q.cred, n.Posix(), posix.Read) == nil {
		_ = q.sendData(n, 0, int(size)) // Without bytes the client reads them, and hears of the error: a damaged file can still be written anew.
	}
	q.grants.revalidate(n)
	if err := commit(q, r); err != nil {
		q.h.dropOpen(q.xs, f, id)
		return err
	}
	return nil
}

// lockOpen locks an inode for an open, reads it and checks that it may be opened. To open it for reading shares OPEN with other
// opens; so does one more open by an active writer. To become a writer takes UPDATE from all others: from then on
// they do not know the size.
func (q *request) lockOpen(f fid.FID, flags uint32) error {
	mode, bits := ldlm.CW, ldlm.Open
	q.writing = posix.Writes(flags) || flags&posix.OTrunc != 0
	if flags&posix.OTrunc != 0 {
		if err := q.op.Txn.Get(f, &q.child); err != nil {
			return err
		}
		bits |= contentTakes(&q.child)
	}
	if executes(flags) {
		mode = ldlm.EX
	}
	for deadline := (time.Time{}); ; {
		if flags&posix.OTrunc != 0 || posix.Writes(flags) && !q.h.opens.staysActive(f, q.xs) {
			mode, bits = ldlm.EX, bits|mdop.WriterBits
		}
		if err := q.lockOne(f, mode, bits); err != nil {
			return err
		}
		if err := posix.MayOpen(&q.cred, q.child.Posix(), flags); err != nil {
			return err
		}
		if executes(flags) && !q.replay.on && q.c.Header.Op != wire.OpReopen {
			if err := mdd.MayExecute(&q.child); err != nil {
				return err
			}
		}
		if err := q.xs.knowsData(&q.child); err != nil {
			return err
		}
		if !q.replay.on && q.h.textBusy(q.xs, f, flags) {
			q.unlockOne()
			var err error
			if deadline, err = q.h.awaitText(q.ctx(), q.xs, f, flags, deadline); err != nil {
				return err
			}
			continue
		}
		if q.writing { // Before readyCopies, whose change would save the record.
			if err := q.op.CheckWriter(&q.child, flags&posix.OTrunc != 0); err != nil {
				return err
			}
		}
		if again, err := q.readyCopies(q.writing); err != nil {
			return err
		} else if again {
			continue
		}
		more := ldlm.Bits(0)
		if flags&posix.OTrunc != 0 {
			more = contentTakes(&q.child) &^ bits
		}
		if more == 0 && (mode == ldlm.EX || !posix.Writes(flags) || q.h.opens.staysActive(f, q.xs) || !q.child.IsFile()) {
			return nil
		}
		bits |= more
		q.unlockOne()
	}
}

// openHandle makes a handle on n and counts the open.
// Precondition: n's lock is held, or n is new and nobody can know it.
func (h *Handler) openHandle(xs *export, who *attr.Cred, n *record.Inode, flags uint32) (uint64, error) {
	id, err := xs.addHandle(handle{fid: n.FID, flags: flags, uid: who.UID, gid: who.GID}, n.IsDir(), h.maxOpens.most.Load())
	if err != nil {
		h.maxOpens.refused.Note("open refused: the client has max_client_opens", "target", h.o.Name, "peer", xs.peer.Peer, "error", err)
		return 0, err
	}
	h.opens.open(n.FID)
	h.stats.opens.Add(1)
	if n.IsFile() && posix.Writes(flags) {
		h.opens.addWriter(n.FID, xs, 1, 0)
	}
	return id, nil
}

// dropOpen takes back a handle whose reply was never given.
func (h *Handler) dropOpen(xs *export, f fid.FID, id uint64) {
	if v, ok := xs.dropHandle(id, f); ok {
		if posix.Writes(v.flags) {
			h.opens.closeWrite(f, xs)
		}
		h.opens.close(f)
		h.stats.opens.Add(-1)
	}
}

// canWrite reports whether the client's handle is one of f open for write.
func (s *export) canWrite(f fid.FID, id uint64) bool {
	v, ok := s.handleOf(id, f)
	return ok && posix.Writes(v.flags)
}
