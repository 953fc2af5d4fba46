package mdt

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/target"
)

var errNoMirrors = status.Errorf(status.NotSupport, "mdt: the file is mirrored, and this client would write only one copy: upgrade strake on the client")

// layoutFor is an encoded layout as a client can decode it.
func layoutFor(x *target.Export, encoded []byte) []byte {
	if layout.IsMirrored(encoded) && !x.Features().Has(wire.FeatureMirror) {
		return layout.PrimariesOf(encoded)
	}
	if !x.Features().Has(wire.FeatureErasure) {
		return layout.MirrorsOf(encoded)
	}
	return encoded
}

// refuseOld returns an error, and logs it, if f is mirrored and the client does not know mirrors.
func (p *layoutPlan) refuseOld(f fid.FID, mirrored bool) error {
	if !mirrored || p.replay.on || p.x.Features().Has(wire.FeatureMirror) {
		return nil
	}
	p.h.oldClients.Note("mirrored file refused: the client is too old to write all copies; upgrade strake there",
		"target", p.h.o.Name, "peer", p.x.Peer, "op", p.c.Header.Op.String(), "fid", f.String())
	return errNoMirrors
}

// readyCopies readies q.child, which lockOne has locked, for an open or a truncate that is permitted. If that takes an
// own change it gives the locks back, and the caller has to lock and check again. With writes, the file stays
// write-pending until dismissWriter.
func (q *request) readyCopies(writes bool) (retry bool, err error) {
	n, l := &q.child, &q.layouts.tmpl
	if !layout.IsMirrored(n.Layout) || q.replay.on {
		return false, nil
	}
	if writes {
		if err := q.layouts.refuseSealed(n); err != nil {
			return false, err
		}
	}
	g := q.h.healing
	if elect := g.Hooks().Elect; elect != nil && q.c.Header.Op != wire.OpReopen {
		if f, awaits := g.Unelected(&q.op.Txn, n); awaits {
			q.unlockOne()
			q.op.Env.WillWait()
			return true, staleIfGone(elect(q.ctx(), f))
		}
	}
	edit := heal.CancelMove
	switch {
	case !q.x.Features().Has(wire.FeatureMirror):
		if n.DecodeLayout(l) != nil || !heal.HasOneMirror(l) {
			return false, q.layouts.refuseOld(n.FID, true)
		}
	case !writes:
		return false, nil
	case layout.IsUnsettled(n.Layout):
		q.expectWriter(n.FID)
		if g.LastChange(n.FID) <= q.h.dev.Committed() {
			return false, nil
		}
		q.op.Env.WillWait()
		return false, g.AwaitCommit(n.FID) // Another writer's own change may still be on its way to the disk.
	default:
		if err := n.DecodeLayout(l); err != nil || !l.HasCopies() {
			return false, err
		}
		q.expectWriter(n.FID) // Before the locks go, or the healer could undo the change before this request is back.
		edit = heal.MarkWritePending
	}
	q.unlockOne()
	q.op.Env.WillWait()
	_, err = g.Change(q.ctx(), n.FID, edit)
	return true, staleIfGone(err)
}

// expectWriter makes the request count as a writer of f.
func (q *request) expectWriter(f fid.FID) {
	if q.expected.IsZero() {
		q.expected = f
		q.h.periods.Expect(f)
	}
	q.h.periods.WriterCame(q.expected)
}

// dismissWriter undoes expectWriter, once the client has become a writer or the request has failed.
func (q *request) dismissWriter() {
	f := q.expected
	if f.IsZero() {
		return
	}
	// The writer takes the size from one copy, and the comparison may leave the file with that of another.
	if q.h.periods.NeedsVerification(f) && q.h.opens.isWriter(f, q.xs) {
		q.h.opens.taint(f)
	}
	q.h.periods.Dismiss(f)
	q.expected = fid.FID{}
}

// beforeEdit comes before a client's change of n's layout that a replay computes anew. Settling and FAIL_COPY make generations without waiting
// for the disk, and a replay would be refused, or number components otherwise, if a crash had lost one.
func (p *layoutPlan) beforeEdit(n *record.Inode) error {
	if !layout.IsMirrored(n.Layout) {
		return nil
	}
	if err := p.refuseOld(n.FID, true); err != nil {
		return err
	}
	return p.commitAll()
}

// beforeSwap is beforeEdit for two files that exchange their layouts.
func (p *layoutPlan) beforeSwap(a, b *record.Inode) error {
	if err := p.beforeEdit(a); err != nil {
		return err
	}
	if err := p.beforeEdit(b); err != nil {
		return err
	}
	if err := p.mayGetSeals(a.FID, b); err != nil {
		return err
	}
	if err := p.mayGetSeals(b.FID, a); err != nil {
		return err
	}
	if err := p.mayGetMirrors(a.FID, layout.IsMirrored(b.Layout)); err != nil {
		return err
	}
	return p.mayGetMirrors(b.FID, layout.IsMirrored(a.Layout))
}

// commitAll waits, with the operation's locks held, until all that is published is on disk. A replay does not wait.
func (p *layoutPlan) commitAll() error {
	if p.replay.on {
		return nil
	}
	p.txn.Env.WillWait()
	return p.h.dev.WaitCommitted(p.h.life, p.h.dev.Last())
}

// mayGetMirrors refuses a mirrored layout to a file that an old client has open.
func (p *layoutPlan) mayGetMirrors(f fid.FID, mirrored bool) error {
	if mirrored && !p.replay.on && p.h.heldByOldClient(f) {
		return ErrOldClient
	}
	return p.refuseOld(f, mirrored)
}
