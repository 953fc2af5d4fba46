package mdt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// The bytes `recovery` of a reply that changed something: what a replay needs to know of the first run, big-endian. They go to
// the client and come back, so they are checked, and never trusted beyond what the client might have asked for itself.
//
//	 0  1  version: 1, or 2 with a seal
//	 1  1  number of dependencies, at most mdop.DependenciesMax
//	 2  8  time of the operation: seconds
//	10  4  nanoseconds
//	14  …  transnos of the dependencies, 8 bytes each, in the order of mdop.Dependencies
//	 …  …  outcomes of size reports
//	 … 16  seal (permit.go)
//
// An outcome is what a report made of its file:
//
//	 0  8  sequence
//	 8  4  object id
//	12  1  flags of the record: size_valid and mtime was set; outcomeUnstamped if the record has kept its stamp
//	13  4  setattr generation
//	17  8  size
//	25  8  blocks
//	33 12  atime
//	45 12  mtime
//	57 12  ctime
//
// Where closes are written to the changelog, an outcome with the flag outcomeClose says that a file was closed, and has the uid and gid of who
// had it open in place of setattr generation and size; the rest is 0.
const (
	notesVersion = 1
	notesSealed  = 2
	notesFixed   = 14
	outcomeSize  = 69
	outcomeClose = 0x80

	outcomeUnstamped = 0x40
)

// replay is what a request that is a replay knows of its first run. Then on is set.
type replay struct {
	on bool
	// entry is the reply of then, of operations that answer with one.
	entry    wirepb.EntryReply
	report   wirepb.ReportReply
	deps     [mdop.DependenciesMax]store.Transno
	nDeps    int
	outcomes []byte
}

// noted sets the recovery bytes of a reply that is about to be published.
func (q *request) noted(reply rpc.Message) {
	if q.replay.on || q.op.Txn.Tx.Empty() {
		return
	}
	size := notesFixed + 8*len(q.op.Deps.Declared()) + len(q.sizes.outcomes)
	b := q.op.Env.Alloc(size + permit.SealSize)[:size]
	b[0], b[1] = notesVersion, byte(len(q.op.Deps.Declared()))
	record.PutTime(b[2:], q.op.By.Now)
	for i, d := range q.op.Deps.Declared() {
		binary.BigEndian.PutUint64(b[notesFixed+8*i:], uint64(d.Transno))
	}
	copy(b[notesFixed+8*len(q.op.Deps.Declared()):], q.sizes.outcomes)
	if q.guard.signs() {
		b[0] = notesSealed
		entry, _ := reply.(*wirepb.EntryReply)
		seal := q.guard.seal(q.h.target.First(), b, entry, q.req.reports.Reports)
		b = append(b, seal[:]...)
	}
	switch m := reply.(type) {
	case *wirepb.EntryReply:
		m.Recovery = b
	case *wirepb.UnlinkReply:
		m.Recovery = b
	case *wirepb.RenameReply:
		m.Recovery = b
	case *wirepb.XattrReply:
		m.Recovery = b
	case *wirepb.BatchReply:
		m.Recovery = b
	case *wirepb.ReportReply:
		m.Recovery = b
	}
}

// remember makes the operation a replay, if it is one.
func (q *request) remember() error {
	raw, ok := q.h.target.Replayed(q.c)
	if !ok {
		return nil
	}
	a := &q.replay
	a.on = true
	first, err := q.decodeFirstReply(q.c.Header.Op, raw)
	if err != nil {
		return err
	}
	if q.c.Header.Op == wire.OpReportSizes && q.guard.member.Certified() { // The seal covers what the reports say.
		if err := q.decode(&q.req.reports); err != nil {
			return err
		}
	}
	entry, _ := first.(*wirepb.EntryReply)
	notes, err := q.guard.unseal(first.GetRecovery(), entry, q.req.reports.Reports)
	if err != nil {
		return err
	}
	var then attr.Time
	if err := a.read(notes, &then); err != nil {
		return err
	}
	q.op.Replay(then, a.deps[:a.nDeps])
	return nil
}

// firstReply is the reply that a replayed request got in its first run.
type firstReply interface {
	message
	Reset()
	GetRecovery() []byte
}

func (q *request) decodeFirstReply(op wire.Op, raw []byte) (firstReply, error) {
	var first firstReply
	switch op {
	case wire.OpCreate, wire.OpOpen, wire.OpLink, wire.OpSetattr, wire.OpSetLayout, wire.OpLayoutIntent, wire.OpLayoutEdit,
		wire.OpSwapLayouts:
		first = &q.replay.entry
	case wire.OpUnlink:
		first = &q.rep.unlink
	case wire.OpRename:
		first = &q.rep.rename
	case wire.OpSetxattr, wire.OpRemovexattr:
		first = &q.rep.xattr
	case wire.OpClose, wire.OpReportSizes:
		first = &q.replay.report
	case wire.OpBatch:
		first = &wirepb.BatchReply{}
	default:
		return nil, status.Errorf(status.Protocol, "mdt: a replay of %v", op)
	}
	first.Reset() // ResetVT would put the attributes of the last reply into a shared pool, though they are part of the request.
	if err := first.UnmarshalVT(raw); err != nil {
		return nil, fmt.Errorf("mdt: %w: the reply of a replay: %w", status.Protocol, err)
	}
	return first, nil
}

// read takes the recovery bytes of the first run.
func (a *replay) read(b []byte, now *attr.Time) error {
	if len(b) < notesFixed || b[0] != notesVersion && b[0] != notesSealed || int(b[1]) > mdop.DependenciesMax || len(b) < notesFixed+8*int(b[1]) {
		return status.Errorf(status.Protocol, "mdt: a replay with %d bytes about its first run", len(b))
	}
	*now = record.GetTime(b[2:])
	a.nDeps = int(b[1])
	for i := range a.nDeps {
		a.deps[i] = store.Transno(binary.BigEndian.Uint64(b[notesFixed+8*i:]))
	}
	a.outcomes = b[notesFixed+8*a.nDeps:]
	if now.Nsec >= 1e9 || len(a.outcomes)%outcomeSize != 0 || len(a.outcomes)/outcomeSize > 2*reportBatch {
		return status.Errorf(status.Protocol, "mdt: a replay with %d bytes of outcomes", len(a.outcomes))
	}
	return nil
}

// refused makes any failure of a replay a refusal, and counts it: what it rests on is not there.
func (h *Handler) refused(err error) error {
	k := status.Of(err)
	if _, again := errors.AsType[*mdd.Unsearched](err); again || k == status.Stopping || h.dev.Err() != nil || h.life.Err() != nil {
		return err
	}
	h.stats.vbrRefused.Inc()
	if k == status.Stale || k == status.Protocol {
		return err
	}
	return fmt.Errorf("%w: a replay: %w", status.Stale, err)
}

// outcomes is the encoded outcomes of one request's reports.
type outcomes []byte

// grow appends an outcome of zeros, and returns it.
func (s *outcomes) grow() []byte {
	*s = append(*s, make([]byte, outcomeSize)...)
	return (*s)[len(*s)-outcomeSize:]
}

// add notes what a report has made of n.
func (s *outcomes) add(n *record.Inode, stamped bool) {
	be := binary.BigEndian
	b := s.grow()
	be.PutUint64(b, uint64(n.FID.Seq))
	be.PutUint32(b[8:], n.FID.OID)
	b[12] = n.State & record.StateMtimeSet
	if n.SizeValid {
		b[12] |= record.StateSizeValid
	}
	if !stamped {
		b[12] |= outcomeUnstamped
	}
	be.PutUint32(b[13:], n.SetattrGen)
	be.PutUint64(b[17:], n.Size)
	be.PutUint64(b[25:], n.Blocks)
	record.PutTime(b[33:], n.Atime)
	record.PutTime(b[45:], n.Mtime)
	record.PutTime(b[57:], n.Ctime)
}

// addClose notes that the record of a close was written.
func (s *outcomes) addClose(h handle) {
	be := binary.BigEndian
	b := s.grow()
	be.PutUint64(b, uint64(h.fid.Seq))
	be.PutUint32(b[8:], h.fid.OID)
	b[12] = outcomeClose
	be.PutUint32(b[13:], h.uid)
	be.PutUint32(b[17:], h.gid)
}

// reopenMax bounds the opens handed back with one request.
const reopenMax = 4096

// reopen takes opens back after a restart, and who may have written what: each by number, also of what has no name any more.
func (q *request) reopen() error {
	m := &q.req.reopen
	if err := q.decode(m); err != nil {
		return err
	}
	if len(m.Opens) > reopenMax {
		return status.Errorf(status.TooBig, "mdt: %d opens handed back at once, %d are the most", len(m.Opens), reopenMax)
	}
	r := &q.rep.reopen
	r.Status = slices.Grow(r.Status[:0], len(m.Opens))
	for _, p := range m.Opens {
		err := q.reopenOne(p, q.x.Restored && q.h.target.Recovering())
		q.op.Locks.Release()
		k := status.Of(err)
		if k == status.Stopping {
			return err
		}
		if err != nil && err != errUnsigned {
			q.h.log.Warn("an open is not taken back", "target", q.h.o.Name, "peer", q.x.Peer, "seq", p.Seq, "oid", p.Oid, "err", err)
		}
		r.Status = append(r.Status, uint32(k))
	}
	q.c.Reply = r
	return nil
}

// lockReopen locks and reads an inode as lockOpen does, for who opens it to write or is a writer of it.
func (q *request) lockReopen(f fid.FID, p *wirepb.Reopen) error {
	if !p.Writer && !posix.Writes(p.Flags) {
		return q.lockOne(f, ldlm.CW, ldlm.Open)
	}
	if q.x.ReadOnly {
		return status.ReadOnly
	}
	if err := q.lockOne(f, ldlm.EX, mdop.WriterBits); err != nil {
		return err
	}
	if q.child.IsDir() {
		return status.IsDir
	}
	return nil
}

// answered takes back the open, or the truncate, whose answer was lost with an earlier start and now comes from its slot. Without that the client
// would be no writer here: its bytes would be refused, and its capabilities not renewed.
func (h *Handler) answered(e *env.Env, x *target.Export, c *rpc.Call) error {
	q := h.begin(e, x, c)
	defer q.op.Locks.Release()
	var r wirepb.EntryReply
	var p wirepb.Reopen
	switch m := &q.req; {
	case c.Header.Op == wire.OpOpen && q.decode(&m.open) == nil:
		p.Flags, p.Uid, p.Gid = m.open.Flags, m.open.Caller.GetUid(), m.open.Caller.GetGid()
	case c.Header.Op == wire.OpCreate && q.decode(&m.create) == nil && m.create.Open:
		p.Flags, p.Uid, p.Gid = m.create.Flags, m.create.Caller.GetUid(), m.create.Caller.GetGid()
	case c.Header.Op == wire.OpSetattr && q.decode(&m.setattr) == nil && attr.Valid(m.setattr.Valid).Has(attr.ValidSize):
		p.Writer = true
	default:
		return nil
	}
	if err := r.UnmarshalVT(c.RawReply); err != nil {
		return fmt.Errorf("mdt: %w: %v is not what its slot has answered", status.Protocol, c.Header.Op)
	}
	p.Seq, p.Oid, p.Handle, p.Ticket = r.Attr.GetSeq(), r.Attr.GetOid(), r.Handle, r.Ticket
	if p.Writer = p.Writer || p.Flags&posix.OTrunc != 0 && !r.Created; p.Writer {
		p.SetattrGen = r.Attr.GetSetattrGen()
	}
	if err := q.reopenOne(&p, true); !mdd.IsGone(err) { // A file that is gone since was made or opened all the same.
		return err
	}
	return nil
}

// reopenOne takes one open back. due says that this is a time for it.
func (q *request) reopenOne(p *wirepb.Reopen, due bool) error {
	f, err := anyFID(p.Seq, p.Oid)
	if err != nil {
		return err
	}
	if err := q.guard.mayReopen(f, p, due); err != nil {
		return err
	}
	p.Uid, _ = q.guard.policy.Caller(nodemap.UID, p.Uid)
	p.Gid, _ = q.guard.policy.Caller(nodemap.GID, p.Gid)
	if err := q.op.Admit(q.ctx(), mdop.Unthrottled); err != nil {
		return err
	}
	defer q.dismissWriter()
	for again := true; again; {
		if err := q.lockReopen(f, p); err != nil {
			return err
		}
		if again, err = q.readyCopies(p.Writer || posix.Writes(p.Flags)); err != nil {
			return err
		}
	}
	n := &q.child
	if p.Handle != 0 {
		again, err := q.xs.restoreHandle(p.Handle, handle{f, p.Flags, p.Uid, p.Gid}, n.IsDir(), handlesMax)
		if err != nil || again {
			return err
		}
		q.h.opens.open(f)
		q.h.stats.opens.Add(1)
	}
	if !n.IsFile() || !p.Writer && !posix.Writes(p.Flags) {
		return nil
	}
	handles := 0
	if p.Handle != 0 && posix.Writes(p.Flags) {
		handles = 1
	}
	q.h.opens.restoreWriter(f, q.xs, handles, p.SetattrGen)
	if !n.SizeValid && n.State&record.StateWritten != 0 {
		return nil
	}
	q.op.Begin()
	n.SizeValid = false
	n.State |= record.StateWritten
	q.op.Txn.Put(n)
	_, err = q.op.Publish()
	return target.Status(err)
}
