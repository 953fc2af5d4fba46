package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// open makes a handle. A first open for write, or O_TRUNC, clears size_valid in its own transaction; any other open changes
// nothing on disk.
func (o *op) open() error {
	m := &o.req.open
	if err := o.decode(m); err != nil {
		return err
	}
	f, err := o.fid(m.Seq, m.Oid)
	if err != nil {
		return err
	}
	if err := o.grants.cancels(m.Cancels); err != nil {
		return err
	}
	return o.openFID(f, m.Flags, m.Caller, m.Want, m.DataRoom)
}

// openFID opens an inode with the flags of open(2). room is how many of its bytes the answer may bring.
func (o *op) openFID(f fid.FID, flags uint32, caller *wirepb.Caller, want *wirepb.LockWant, room uint32) error {
	o.want = o.grants.wants(want, false)
	if err := o.as(caller); err != nil {
		return err
	}
	changes := record.Writes(flags) || flags&record.OTrunc != 0
	if changes {
		if o.x.ReadOnly || o.guard.frozen() {
			return status.ReadOnly
		}
		if err := o.throttle(true); err != nil {
			return err
		}
		if err := o.h.suspects.beforeWrite(o, f); err != nil {
			return err
		}
	}
	n := &o.child
	if err := o.lockOpen(f, flags); err != nil {
		return err
	}
	if n.IsFile() && changes {
		o.deps.add(n.Own)
	} else {
		o.deps.readsInode(n)
		if err := o.deps.settled(); err != nil {
			return err
		}
	}
	if err := o.beginAfter(); err != nil {
		return err
	}
	// What the size was worth before this open: a writer that knows it need not ask the OSTs.
	known := n.SizeValid || flags&record.OTrunc != 0
	if n.IsFile() && changes {
		o.txn.OpenForWrite(n, flags&record.OTrunc != 0)
	}
	if o.again.on {
		return o.commitGranted(o.entryReply(n)) // Its client hands the open back with REOPEN, if it has it still.
	}
	if n.IsFile() && flags&record.OTrunc != 0 {
		o.h.opens.addWriter(f, o.xs, 0, n.SetattrGen) // The client cuts the objects, and is a writer until it reports.
	}
	id, err := o.h.openHandle(o.xs, &o.cred, n, flags)
	if err != nil {
		return err
	}
	r := o.entryReply(n)
	r.Handle, r.Attr.SizeValid, r.SingleUse = id, known, o.guard.policy.Fenced()
	o.guard.ticket(r, f, modeOf(flags))
	o.grants.grantData(n, want, flags)
	if o.c.Header.Op == wire.OpOpen && record.Writes(flags) {
		_, others := o.h.opens.writers(f, o.xs) // Each stat by another writer would recall a write lock.
		r.Upgraded = !others && o.grants.setDataMode(f, o.req.open.Upgrade, ldlm.PW)
	}
	if size := r.Data.GetSize(); size > 0 && size <= uint64(room) && record.Permission(&o.cred, n, record.Read) == nil {
		_ = o.sendData(n, 0, int(size)) // Without bytes the client reads them, and hears of the error: a damaged file can still be written anew.
	}
	o.grants.revalidate(n)
	if err := o.commitGranted(r); err != nil {
		o.h.dropOpen(o.xs, f, id)
		return err
	}
	return nil
}

// lockOpen locks an inode for an open, reads it and checks that it may be opened. To open it for reading shares OPEN with other
// opens; so does one more open by who writes it already. To become a writer takes UPDATE from all others: from then on
// they do not know the size.
func (o *op) lockOpen(f fid.FID, flags uint32) error {
	mode, bits := ldlm.CW, ldlm.Open
	o.writing = record.Writes(flags) || flags&record.OTrunc != 0
	if flags&record.OTrunc != 0 {
		if err := o.txn.Get(f, &o.child); err != nil {
			return err
		}
		bits |= contentTakes(&o.child)
	}
	if executes(flags) {
		mode = ldlm.EX
	}
	for deadline := (time.Time{}); ; {
		if flags&record.OTrunc != 0 || record.Writes(flags) && !o.h.opens.isWriter(f, o.xs) {
			mode, bits = ldlm.EX, bits|opened
		}
		if err := o.lockOne(f, mode, bits); err != nil {
			return err
		}
		if err := record.MayOpen(&o.cred, &o.child, flags); err != nil {
			return err
		}
		if err := o.xs.knowsData(&o.child); err != nil {
			return err
		}
		if !o.again.on && o.h.textBusy(o.xs, f, flags) {
			o.unlockOne()
			var err error
			if deadline, err = o.h.awaitText(o.ctx(), o.xs, f, flags, deadline); err != nil {
				return err
			}
			continue
		}
		if again, err := o.h.healing.admit(o, o.writing); err != nil {
			return err
		} else if again {
			continue
		}
		more := ldlm.Bits(0)
		if flags&record.OTrunc != 0 {
			more = contentTakes(&o.child) &^ bits
		}
		if more == 0 && (mode == ldlm.EX || !record.Writes(flags) || o.h.opens.isWriter(f, o.xs) || !o.child.IsFile()) {
			return nil
		}
		bits |= more
		o.unlockOne()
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
	if n.IsFile() && record.Writes(flags) {
		h.opens.addWriter(n.FID, xs, 1, 0)
	}
	return id, nil
}

// dropOpen takes back a handle whose reply was never given.
func (h *Handler) dropOpen(xs *export, f fid.FID, id uint64) {
	if v, ok := xs.dropHandle(id, f); ok {
		if record.Writes(v.flags) {
			h.opens.closeWrite(f, xs)
		}
		h.opens.close(f)
		h.stats.opens.Add(-1)
	}
}

// canWrite reports whether the client's handle is one of f open for write.
func (s *export) canWrite(f fid.FID, id uint64) bool {
	v, ok := s.handleOf(id, f)
	return ok && record.Writes(v.flags)
}
