package mdt

import (
	"crypto/subtle"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// This file signs what a client has to prove later: capabilities for the OSTs, tickets and seals for the next start of this target.

// modeOf is what an open with these flags was allowed: see posix.MayOpen.
func modeOf(flags uint32) (m permit.Mode) {
	if flags&posix.OAccMode != posix.OWronly {
		m = permit.Read
	}
	if posix.Writes(flags) || flags&posix.OTrunc != 0 {
		m |= permit.Write
	}
	return m
}

// holds is what the client may do with a file's data. That was decided when it was opened: a later chmod, chown or unlink changes nothing, and
// a writer stays one after its close, until it has written all back.
func (s *export) holds(f fid.FID) (m permit.Mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reading[f] > 0 {
		m = permit.Read
	}
	if _, ok := s.writing[f]; ok {
		m |= permit.Write
	}
	return m
}

// mayLockData keeps the write lock on a file's bytes for its writers. One that is handed back may have outlived the open that it came with.
func (g *guard) mayLockData(f fid.FID, flags ldlm.Flags) error {
	if g.policy == nil || g.xs.holds(f)&permit.Write != 0 || flags&ldlm.Replay != 0 && g.x.Restored && g.h.target.Recovering() {
		return nil
	}
	g.note(g.h.guarding.proofs, "write lock refused: the client does not have the file open for writing", "fid", f.String())
	return status.Errorf(status.Access, "mdt: a write lock on %v, which is not open for writing", f)
}

// signs reports whether the answer gets signatures.
func (g *guard) signs() bool {
	return g.member != nil && !g.replay.on && (g.policy != nil || g.h.guarding.always.Load()) && g.h.o.Guard.Key() != nil
}

// capabilities are for the objects of n, if the client holds it: the batch that has an object, or the first one for the zero Object.
// skip selects a batch after that one.
func (g *guard) capabilities(n *record.Inode, of permit.Object, skip uint32) []byte {
	l, keys := &g.signed, g.h.o.Guard
	mode := g.xs.holds(n.FID)
	if mode == 0 || l.Decode(n.Layout) != nil || !l.HasObjects() { // The client finds a damaged layout too.
		return nil
	}
	g.objects = g.objects[:0]
	for s := range l.Objects {
		g.objects = append(g.objects, permit.Object{OST: uint32(s.OST), ID: s.Object})
	}
	first := (max(slices.Index(g.objects, of), 0)/permit.BatchMax + int(skip)) * permit.BatchMax
	if first >= len(g.objects) {
		return nil
	}
	batch := g.objects[first:min(first+permit.BatchMax, len(g.objects))]
	t := keys.Table()
	signer := keys.Keys()
	c := permit.Capability{Mode: mode, File: n.FID, UID: n.UID, GID: n.GID, Project: n.ProjID,
		MadeNsec: keys.NowNsec(), Lifetime: time.Duration(t.LifetimeSec) * time.Second, Serial: t.Serial, Generation: uint8(signer.Generation)}
	b := g.txn.Env.Alloc(len(batch) * permit.Size)[:0]
	for _, c.Object = range batch {
		b = signer.Signing.Append(b, &g.member.Holder, &c)
	}
	return b
}

// renew answers PERMIT: with nothing for a file that the client does not hold. It waits for nobody, since writing back may wait for it.
func (q *request) renew() error {
	m, r := &q.req.permit, &q.rep.permit
	if err := q.decode(m); err != nil {
		return err
	}
	r.Capabilities, q.c.Reply = nil, r
	f := fid.FID{Seq: fid.Seq(m.Seq), OID: m.Oid}
	if q.guard.member == nil || q.h.o.Guard.Key() == nil || q.xs.holds(f) == 0 {
		return nil
	}
	if err := q.op.Txn.Get(f, &q.child); err != nil {
		return err
	}
	r.Capabilities = q.guard.capabilities(&q.child, permit.Object{OST: m.Ost, ID: fid.ObjectID{Group: m.Group, ID: m.Id}}, m.Skip)
	return nil
}

// ticket completes the answer to an open or a truncate of f. Precondition: the export holds f, so that a reissue cannot miss it.
func (g *guard) ticket(r *wirepb.EntryReply, f fid.FID, m permit.Mode) {
	if g.signs() {
		r.Ticket, r.Squashed = g.h.o.Guard.Key().Ticket(&g.member.Holder, g.x.Life(), f, m), g.policy.Squashes()
	}
}

// mayReopen checks what a client with a certificate hands back: it gets capabilities for that, without any permission being looked at.
func (g *guard) mayReopen(f fid.FID, p *wirepb.Reopen, due bool) error {
	if !g.member.Certified() {
		return nil
	}
	if due {
		for _, m := range [...]permit.Mode{permit.Read, permit.Write, permit.Read | permit.Write} {
			if (m == modeOf(p.Flags) || p.Handle == 0 && p.Flags == 0) && g.isTicket(p.Ticket, f, m) {
				p.Writer = p.Writer && m&permit.Write != 0
				return nil
			}
		}
	}
	g.note(g.h.guarding.proofs, "open refused: it is handed back without its ticket, or outside of a recovery", "fid", f.String())
	return errUnsigned
}

// isTicket reports whether the client has got a ticket from an earlier start, under a key that is not retired.
func (g *guard) isTicket(ticket uint64, f fid.FID, m permit.Mode) bool {
	for key := range g.h.o.Guard.Keys().Valid {
		if ticket == key.Ticket(&g.member.Holder, g.x.Life(), f, m) {
			return true
		}
	}
	return false
}

var errUnsigned = status.Errorf(status.Access, "mdt: no earlier start has signed that for this client")

// seal signs all that a replay believes: the request, its recovery bytes, and of an answer with an inode which one it is and its objects. Of
// reports only which files get data counts: a writer may write what it likes. It holds for this life of the export, and for the start that has the transno in.
func (g *guard) seal(in wire.Transno, notes []byte, r *wirepb.EntryReply, reports []*wirepb.SizeReport) [permit.SealSize]byte {
	return g.h.o.Guard.Key().Seal(&g.member.Holder, g.sealedText(in, notes, r, reports))
}

// sealedText is what seal signs. It is valid until the next call.
func (g *guard) sealedText(in wire.Transno, notes []byte, r *wirepb.EntryReply, reports []*wirepb.SizeReport) []byte {
	be, op := binary.BigEndian, g.c.Header.Op
	b := be.AppendUint16(g.sealed[:0], uint16(op))
	b = be.AppendUint32(be.AppendUint64(b, g.x.Life()), uint32(in>>store.CountBits))
	b = append(be.AppendUint32(b, uint32(len(notes))), notes...)
	if r != nil {
		b = strconv.AppendBool(be.AppendUint32(be.AppendUint64(b, r.Attr.GetSeq()), r.Attr.GetOid()), r.Created)
		b = append(be.AppendUint32(b, uint32(len(r.Layout))), r.Layout...)
	}
	if op != wire.OpReportSizes {
		b = append(b, g.c.Body...)
	} else {
		for _, r := range reports {
			b = strconv.AppendBool(reportFID(r).AppendKey(b), len(r.Data) > 0)
		}
	}
	g.sealed = b
	return b
}

// unseal returns a replay's recovery bytes without their seal, which those of a client with a certificate must have.
func (g *guard) unseal(notes []byte, r *wirepb.EntryReply, reports []*wirepb.SizeReport) ([]byte, error) {
	var shown []byte
	if at := len(notes) - permit.SealSize; at > 0 && notes[0] == notesSealed {
		notes, shown = notes[:at], notes[at:]
	}
	if !g.member.Certified() {
		return notes, nil
	}
	text := g.sealedText(g.c.Header.Transno, notes, r, reports)
	for key := range g.h.o.Guard.Keys().Valid {
		if want := key.Seal(&g.member.Holder, text); subtle.ConstantTimeCompare(want[:], shown) == 1 {
			return notes, nil
		}
	}
	g.note(g.h.guarding.proofs, "replay refused: it is not what the MDT has answered")
	return nil, errUnsigned
}
