package mdt

import (
	"cmp"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/target"
)

var errNoMirrors = status.Errorf(status.NotSupport, "mdt: the file is mirrored, and this client would write only one copy: upgrade strake on the client")

// layoutFor is an encoded layout as a client can decode it.
func layoutFor(x *target.Export, encoded []byte) []byte {
	if layout.IsMirrored(encoded) && !x.Features().Has(wire.FeatureMirror) {
		return layout.PrimariesOf(encoded)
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

// admit readies q.child, which lockOne has locked, for an open or a truncate that is permitted. If that takes an own change it gives the locks
// back, and the caller has to lock and check again. With writes, the file is not settled before dismiss.
func (g *Healing) admit(q *request, writes bool) (again bool, err error) {
	n, l := &q.child, &q.layouts.tmpl
	if !layout.IsMirrored(n.Layout) || q.replay.on {
		return false, nil
	}
	if elect := g.hooks.Load().Elect; elect != nil && g.awaitsElection(q) {
		q.unlockOne()
		q.op.Env.WillWait()
		return true, staleIfGone(elect(q.ctx(), n.FID))
	}
	edit := cancelMove
	switch {
	case !q.x.Features().Has(wire.FeatureMirror):
		if n.DecodeLayout(l) != nil || !hasOneMirror(l) {
			return false, q.layouts.refuseOld(n.FID, true)
		}
	case !writes:
		return false, nil
	case layout.IsUnsettled(n.Layout):
		g.expect(q)
		if g.lastOwn.Newest(n.FID) <= g.h.dev.Committed() {
			return false, nil
		}
		q.op.Env.WillWait()
		return false, g.awaitCommit(n.FID) // Another writer's own change may still be on its way to the disk.
	default:
		if err := n.DecodeLayout(l); err != nil || !l.HasCopies() {
			return false, err
		}
		g.expect(q)
		edit = unsettle
	}
	q.unlockOne()
	q.op.Env.WillWait()
	_, err = g.Change(q.ctx(), n.FID, edit)
	return true, staleIfGone(err)
}

// awaitsElection reports whether q.child has the layout of a backup, whose primary may have become stale since. A reader would get
// old bytes from that copy, and a writer would make it the newest.
func (g *Healing) awaitsElection(q *request) bool {
	n := &q.child
	if !layout.IsUnsettled(n.Layout) || q.c.Header.Op == wire.OpReopen {
		return false
	}
	p, known := g.periods.get(n.FID)
	return (!known || p.adopted) && q.op.Txn.HealEntry(n.FID) == record.HealRestored
}

// expect makes the request count as a writer of q.child.
func (g *Healing) expect(q *request) {
	if q.expected.IsZero() {
		q.expected = q.child.FID
		g.periods.expect(q.expected, 1)
	}
	g.periods.wrote(q.expected)
}

// dismiss undoes expect, once the client has become a writer or the request has failed.
func (g *Healing) dismiss(q *request) {
	if !q.expected.IsZero() {
		g.periods.expect(q.expected, -1)
		q.expected = fid.FID{}
	}
}

func staleIfGone(err error) error {
	if errors.Is(err, ErrGone) {
		return status.Stale
	}
	return err
}

func unsettle(file *HealFile) error {
	if file.Layout.Unsettled || !file.Layout.HasCopies() {
		return ErrUnchanged
	}
	file.Layout.Unsettled = true
	return nil
}

func hasOneMirror(l *layout.Layout) bool {
	return l.Mirrored() && !slices.ContainsFunc(l.Components, func(c layout.Component) bool { return len(c.Mirrors) > 1 })
}

// cancelMove leaves a file of one copy with its primaries alone.
func cancelMove(file *HealFile) error {
	if !hasOneMirror(&file.Layout) {
		return ErrUnchanged
	}
	for i := range file.Layout.Components {
		c := &file.Layout.Components[i]
		c.Copies = slices.DeleteFunc(c.Copies, func(o layout.Copy) bool { return o.Stripe != c.Stripes[o.Index] })
	}
	file.Layout.Simplify()
	return nil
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
	if err := cmp.Or(p.beforeEdit(a), p.beforeEdit(b)); err != nil {
		return err
	}
	return cmp.Or(p.mayGetMirrors(a.FID, layout.IsMirrored(b.Layout)), p.mayGetMirrors(b.FID, layout.IsMirrored(a.Layout)))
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
