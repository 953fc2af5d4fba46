package mdt

import (
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// This file takes the opens that a client has made under its locks, without a request (docs/design-locks.md, "Local opens").

// localOpens says whose opens the client may permit. A change of its nodemap recalls its locks, so that its next lookup tells it.
func (g *guard) localOpens() wire.LocalOpens {
	switch p := g.policy; {
	case !g.x.Features().Has(wire.FeatureLocalOpens):
		return wire.LocalOpensNever
	case p.Fenced(), p.MapsAny(), p != nil && p.DenyUnknown:
		return wire.LocalOpensNever
	case p.Squashes():
		return wire.LocalOpensSquashed
	}
	return wire.LocalOpensTrusted
}

// mayHaveOpenedLocally reports whether a client whose root is squashed may have read n without a handle. It can act as any other owner.
func (g *guard) mayHaveOpenedLocally(n *record.Inode) bool {
	const readByOthers = 0o004
	return g.localOpens() != wire.LocalOpensNever && (n.UID != 0 || n.Mode&readByOthers != 0)
}

// prepareLocalOpen adds DOM and the bytes of q.child to the reply to a lookup, if that is all which a local open of the file would lack.
// room is the request's data_room. It waits for no lock.
func prepareLocalOpen(q *request, room uint32) {
	n := &q.child
	if room == 0 || q.guard.localOpens() == wire.LocalOpensNever || n.FID.IsAlias() {
		return
	}
	hasLock := len(q.grants.granted) > 0 && ldlm.Bits(q.grants.msg.grant.Bits) == grantable
	if !hasLock || !n.IsFile() || n.Data().Size > int(room) || !n.AllOnMDT(&q.sizes.layout) {
		return
	}
	// With UPDATE granted, all other writers are idle.
	if !n.SizeValid && (q.h.opens.isWriter(n.FID, q.xs) || !q.h.recordHasData(n)) {
		return
	}
	reader := q.cred
	reader.Uncheck() // The kernel has checked only the search of the directory.
	if posix.MayOpen(&reader, n.Posix(), posix.ORdonly) != nil {
		return
	}
	q.op.Locks.Reset()
	q.op.Locks.Child(n.FID, ldlm.CW, ldlm.Open, false)
	// The lookup has read the inode without OPEN, so a write may have come between.
	if !q.op.Locks.Try(q.ctx()) || q.op.Txn.Get(n.FID, &q.other) != nil || q.other.Own != n.Own {
		return
	}
	q.grants.grantData(n, &wirepb.LockWant{TryBits: uint32(ldlm.DOM)}, posix.ORdonly)
	if q.grants.dataGranted {
		n.SizeValid = true              // In the reply alone: it holds under the two locks.
		_ = q.sendData(n, 0, int(room)) // Without bytes the client reads them later, and gets the error then.
	}
}

// registerOpens serves REGISTER_OPENS. It takes no lock, since an operation that holds OPEN may be waiting for the sender. None is needed:
// the sender's own locks keep the inode's name and permissions, or after a restart the recovery does.
func registerOpens(q *request) error {
	m := &q.req.ahead
	if err := q.decodeAs(m); err != nil {
		return err
	}
	if _, err := checkAhead(m); err != nil {
		return err
	}
	reply := &wirepb.OpenAheadReply{DataSizes: make([]uint32, len(m.Files))}
	for _, file := range m.Files {
		r, err := registerOpen(q, file, m.Flags)
		if err != nil {
			return err
		}
		encoded, err := r.MarshalVT()
		if err != nil {
			return err
		}
		reply.Entries = append(reply.Entries, encoded)
	}
	q.c.Reply = reply
	return nil
}

// registerOpen makes one handle, unless the client has it. The permission is checked again, because the handle brings capabilities.
func registerOpen(q *request, file *wirepb.AheadFile, flags uint32) (*wirepb.EntryReply, error) {
	if file.Handle == 0 {
		return nil, status.Errorf(status.Protocol, "mdt: REGISTER_OPENS without a handle")
	}
	f, err := q.fid(file.Seq, file.Oid)
	if err != nil {
		return nil, err
	}
	n := &q.child
	if err := q.op.Txn.Get(f, n); err != nil {
		return nil, err
	}
	if earlier, repeated := q.xs.handleOf(file.Handle, f); !repeated || earlier.flags != flags {
		if err := posix.MayOpen(&q.cred, n.Posix(), flags); err != nil {
			return nil, err
		}
	}
	most := min(2*q.h.maxOpens.most.Load(), handlesMax) // More than for new opens: the application has the file open already.
	had, err := q.xs.restoreHandle(file.Handle, handle{f, flags, q.cred.UID, q.cred.GID}, n.IsDir(), most)
	if err != nil {
		return nil, err
	}
	if !had {
		q.h.opens.open(f)
		q.h.stats.opens.Add(1)
	}
	r := &wirepb.EntryReply{Attr: &wirepb.Attr{Seq: file.Seq, Oid: file.Oid}, Handle: file.Handle}
	q.guard.ticket(r, f, permit.Read)
	return r, nil
}
