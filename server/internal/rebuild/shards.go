package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/errgroup"
)

// This file has the step reconstruct, the repair of coded components, and what the steps on such components share.

// targets are the new objects of one step on sealed components. None of them counts before the step's last change.
type targets struct {
	transfers []transfer
	reserved  []*osp.Allocation
}

// add reserves the object of a transfer, outside of the failure domains of those earlier targets that rival picks.
func (ts *targets) add(ctx context.Context, w work, t transfer, rival func(transfer) bool) error {
	t.places = slices.DeleteFunc(slices.Clone(t.places), func(ost layout.OSTIndex) bool {
		return slices.ContainsFunc(ts.transfers, func(other transfer) bool {
			return rival(other) && w.x.osts[other.target.OST].Domain == w.x.osts[ost].Domain
		})
	})
	if len(t.places) == 0 {
		return errNoPlace
	}
	reserve := w.reserveWithRoom
	if t.makesRoom {
		reserve = w.reserveInHeadroom
	}
	a, err := reserve(ctx, t.places, t.bytes)
	if err != nil {
		return err
	}
	t.target.Stripe, t.target.State = a.Stripes()[0], layout.Syncing
	ts.transfers, ts.reserved = append(ts.transfers, t), append(ts.reserved, a)
	return nil
}

var errNoPlace = errors.New("no OST of its pool in a free failure domain is up, active and has room: add one")

func (ts *targets) cancel() {
	for _, a := range ts.reserved {
		a.Cancel()
	}
}

// enter adds the targets to the seals of their components, if those are as they were when the step began.
func (ts *targets) enter(was, l *layout.Layout) error {
	for _, t := range ts.transfers {
		if !sameObjects(was.ByID(t.component), l.ByID(t.component)) {
			return errChanged
		}
	}
	for _, t := range ts.transfers {
		seal := l.ByID(t.component).Seal
		seal.Objects = append(seal.Objects, t.target)
	}
	return nil
}

// sameObjects reports whether a component has the objects that it had. now may be nil.
func sameObjects(was, now *layout.Component) bool {
	return now != nil && was.Coded() == now.Coded() && slices.Equal(slices.Collect(was.Objects), slices.Collect(now.Objects))
}

// fill gives all targets their bytes. It returns the passes that have succeeded, each with its target last, and the error of another one.
func (ts *targets) fill(ctx context.Context, w work, file *heal.File, pace *pacer) ([]*pass, error) {
	passes, errs := make([]*pass, len(ts.transfers)), make([]error, len(ts.transfers))
	var all errgroup.Group
	all.SetLimit(stripesAtOnce)
	for i, t := range ts.transfers {
		all.Go(func() error {
			passes[i], errs[i] = w.fillShard(ctx, file, t.target, pace)
			return nil
		})
	}
	_ = all.Wait() // The errors are in errs.
	return slices.DeleteFunc(passes, func(p *pass) bool { return p == nil }), cmp.Or(errs...)
}

// fillShard copies a shard's object if that can be read whole, and else computes it from the others of its set.
func (w work) fillShard(ctx context.Context, file *heal.File, target layout.Copy, pace *pacer) (*pass, error) {
	c, _ := file.Layout.FindCopy(target.Stripe)
	v := w.view.Load()
	if old, ok := c.ShardAt(target.Index); ok && v.osts[old.OST].ready {
		p := w.newPass(passCopy, file, []layout.Copy{old, target})
		p.fence, p.pace, p.advance = 0, pace, w.advance // The seal keeps writers away, and its fence has to stay.
		if err := w.checkLength(file, c, old); err != nil {
			return nil, err
		}
		if err := p.run(ctx); err != nil {
			return nil, err
		}
		if p.lost.Load() {
			return nil, errDamaged // The repair comes first, and this step again.
		}
		return p, p.finishShard(ctx, c, p.members[1])
	}
	set := c.SetOf(target.Index)
	sources := v.readable(c, set)
	if len(sources) < int(set.Data) {
		return nil, errors.New("too few OSTs with its objects are up")
	}
	p := w.newSetPass(file, c, sources, []layout.Copy{target})
	p.pace, p.advance = pace, w.advance
	if err := p.run(ctx); err != nil {
		return nil, err
	}
	if p.lost.Load() {
		return nil, errDamaged
	}
	if err := p.finishShard(ctx, c, p.members[p.sources]); err != nil {
		return nil, err
	}
	return p.pass, nil
}

// checkLength returns a missingError unless an object of a coded component exists, and has its length.
func (h *Healer) checkLength(file *heal.File, c *layout.Component, object layout.Copy) error {
	m := h.newPass(passVerify, file, []layout.Copy{object}).members[0]
	// Unlike STAT, this verb notices an open object whose file was deleted.
	state, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE})
	if err == nil && state.Size != c.LengthAt(object.Index) {
		return missingError{object.Stripe, m.link.Name()}
	}
	return err
}

// holdWhole runs fn with all of one member held. fence is 0, or the layout fence that the object gets first.
func (p *pass) holdWhole(ctx context.Context, m *member, fence uint32, fn func(hold) error) error {
	one := &pass{h: p.h, kind: passRepair, pace: p.h.express, file: p.file, fence: fence, members: []*member{m}, patience: holdTries}
	return one.withRange(ctx, &heldRange{whole: true}, func(r *heldRange) error { return fn(r.holds[0]) })
}

// finishShard gives a filled target its length, mtime, owner and placement, and the fence of its seal.
func (p *pass) finishShard(ctx context.Context, c *layout.Component, m *member) error {
	err := p.setLength(ctx, c, m)
	if err != nil {
		return err
	}
	placement := p.placementOf(c, m.Copy)
	placement.Complete = true
	if c.IsParity(m.Index) {
		placement.DataId = nil // Parity has no history, and its lengths need the room.
		placement.Parity = parityOf(c, c.SetOf(m.Index))
	}
	_, err = m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STAT, Placement: placement, Uid: p.file.UID, Gid: p.file.GID, Project: p.file.ProjID})
	return err
}

func (p *pass) setLength(ctx context.Context, c *layout.Component, m *member) error {
	var mtime attr.Time
	if c.Seal.MtimeNs != 0 {
		mtime = attr.TimeOf(time.Unix(0, c.Seal.MtimeNs))
	}
	return p.holdWhole(ctx, m, c.Seal.Gen, func(h hold) error {
		_, err := h.heal(&wirepb.HealRequest{
			Verb: wirepb.HealRequest_RESIZE, Hold: h.number, Start: c.LengthAt(m.Index), MtimeSec: mtime.Sec, MtimeNsec: mtime.Nsec,
		})
		return err
	})
}

// reconstruct replaces shards of one component, which bounds the work that a thaw interrupts. Those that succeed count even if others fail.
func (w work) reconstruct(ctx context.Context) (failure error) {
	var ts targets
	was := &w.x.file.Layout
	needed := w.x.replacements()
	c := was.ByID(slices.MinFunc(needed, func(a, b transfer) int { return a.sources - b.sources }).component)
	for _, t := range slices.DeleteFunc(needed, func(t transfer) bool { return t.component != c.ID }) {
		sameSet := func(o transfer) bool { return c.SetOf(o.target.Index) == c.SetOf(t.target.Index) }
		failure = cmp.Or(failure, ts.add(ctx, w, t, sameSet))
	}
	if len(ts.transfers) == 0 {
		return failure
	}
	defer w.incoming.release(ts.transfers)
	file, err := w.change(ctx, func(_ situation, l *layout.Layout) error { return ts.enter(was, l) }, ts.reserved...)
	if err != nil {
		return err
	}
	passes, unfilled := ts.fill(ctx, w, file, w.pace)
	passes, unconfirmed := w.confirm(passes)
	failure = cmp.Or(unfilled, unconfirmed, failure)
	_, err = w.change(ctx, func(_ situation, l *layout.Layout) error {
		for _, p := range passes {
			if target := p.members[len(p.members)-1]; !replaceShard(l, target.Stripe) {
				failure = cmp.Or(failure, errChanged)
			}
		}
		for i := range l.Components {
			tidySeal(&l.Components[i])
		}
		return nil
	})
	return cmp.Or(err, failure)
}

// replaceShard lets a filled target take the place of its shard's object, and reports whether the layout still has the target.
func replaceShard(l *layout.Layout, object layout.Stripe) bool {
	c, listed := l.FindCopy(object)
	if c == nil || !c.Coded() {
		return false
	}
	target := *listed
	target.State = layout.InSync
	c.Seal.Objects = slices.DeleteFunc(c.Seal.Objects, func(o layout.Copy) bool { return o.Index == target.Index })
	if c.IsParity(target.Index) {
		c.Seal.Objects = append(c.Seal.Objects, target)
	} else {
		c.Copies[target.Index], c.Stripes[target.Index] = target, target.Stripe
		c.Seal.Shards[target.Index].Lost = false
	}
	c.Arrange()
	return true
}

// markLost takes a shard whose object is missing or short out of use, so that it is reconstructed. If too few others are left for that, the
// layout keeps the object, which an administrator may yet bring back.
func (w work) markLost(ctx context.Context, missing missingError) error {
	_, err := w.change(ctx, func(_ situation, l *layout.Layout) error {
		c, object := l.FindCopy(missing.object)
		if c == nil || !c.Coded() || !inSync(*object) {
			return heal.ErrUnchanged
		}
		switch {
		case !c.Spares(*object):
			return fmt.Errorf("%w, and %w", missing, errDamaged)
		case c.IsParity(object.Index):
			c.Seal.Objects = slices.DeleteFunc(c.Seal.Objects, func(o layout.Copy) bool { return o.Stripe == missing.object })
		default:
			c.Seal.Shards[object.Index].Lost = true
		}
		return nil
	})
	if err == nil {
		w.o.Log.Warn("an object of a coded file is gone, and is reconstructed", "fid", w.x.file.FID.String(), "err", missing)
	}
	return err
}

// repairShards rewrites the damaged blocks of coded components. It ends at the first set with objects that are missing.
func (w work) repairShards(ctx context.Context) (failure error) {
	file := w.x.file
	for i := range file.Layout.Components {
		c := &file.Layout.Components[i]
		for number := 0; c.Coded() && number < c.SetCount(); number++ {
			err := w.repairSet(ctx, c, c.Set(number))
			if _, missing := errors.AsType[missingError](err); missing {
				return err
			}
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

func (w work) repairSet(ctx context.Context, c *layout.Component, set layout.Set) (failure error) {
	readable := w.x.readable(c, set)
	var gone []error
	for _, object := range readable {
		err := w.checkLength(w.x.file, c, object)
		if _, missing := errors.AsType[missingError](err); missing {
			gone = append(gone, err)
		} else if err != nil {
			return err
		}
	}
	switch {
	case len(gone) > int(set.Parity): // The layout keeps them all, in case they return.
		return fmt.Errorf("%d objects of one set are missing, and %w", len(gone), errDamaged)
	case len(gone) > 0:
		return gone[0]
	}
	for i, object := range readable {
		p := w.newSetPass(w.x.file, c, slices.Delete(slices.Clone(readable), i, i+1), []layout.Copy{object})
		failure = cmp.Or(failure, p.repair(ctx))
		w.noteRepairs(p.pass)
	}
	return failure
}

// repair mends the ranges in which the one target is damaged.
func (p *setPass) repair(ctx context.Context) error {
	m := p.members[p.sources]
	for start := uint64(0); start < p.length(m); start += rangeBytes {
		found, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE, Start: start})
		if err != nil {
			return err
		}
		if found.Next == extent.EOF {
			break
		}
		start = max(start, found.Next&^(rangeBytes-1))
		if err := p.onRange(ctx, &heldRange{start: start}); err != nil {
			return err
		}
	}
	if err := p.forgetHistory(ctx, m); err != nil { // Each repair leaves a lost image.
		return err
	}
	if p.repaired.Load() > 0 {
		if _, err := p.h.confirm([]*pass{p.pass}); err != nil {
			return err
		}
	}
	return m.recheck()
}

// forgetHistory makes every version of an object of a coded component what the object has now. The snapshots that have the component have these
// bytes, whenever the mover has written them.
func (p *pass) forgetHistory(ctx context.Context, m *member) error {
	for {
		epochs := p.h.o.Epochs()
		if len(epochs) == 0 {
			return nil
		}
		history := p.h.newHistoryPass(p.file, []layout.Copy{m.Copy}, epochs)
		history.members[0], history.pace = m, p.h.express
		err := history.withRange(ctx, &heldRange{whole: true}, history.makePresent)
		if slices.Equal(epochs, p.h.o.Epochs()) || ctx.Err() != nil {
			return err
		}
	}
}

// makePresent is forgetHistory for the pass's one member, which is held whole.
func (p *historyPass) makePresent(r *heldRange) error {
	next, err := p.describe(r)
	if err != nil {
		return err
	}
	now := r.holds[0].state
	set := &wirepb.HistoryRequest{Verb: wirepb.HistoryRequest_SET, Epochs: p.epochs}
	for _, v := range p.versions[0] {
		if !isPresent(v, now) {
			set.Versions = append(set.Versions, &wirepb.ObjectVersion{
				Epoch: v.Epoch, Size: now.Size, Blocks: now.Blocks, MtimeSec: now.MtimeSec, MtimeNsec: now.MtimeNsec, Sound: true,
			})
		}
	}
	for next != extent.EOF {
		x := &historyRange{historyPass: p, held: r, start: next}
		if next, err = x.fetchOwn(); err != nil {
			return err
		}
		for k := len(p.epochs) - 1; k >= 0; k-- {
			if own := &x.own[0][k]; *own != (blockSet{}) {
				if _, err := x.ask(r, 0, x.start, x.request(wirepb.HistoryRequest_DROP, k, own), new(rpc.Request)); err != nil {
					return err
				}
			}
		}
	}
	if len(set.Versions) > 0 {
		_, err = p.ask(r, 0, 0, set, new(rpc.Request))
	}
	return err
}

// isPresent reports whether a version is served, and has the size and mtime of the object.
func isPresent(v *wirepb.ObjectVersion, now *wirepb.HealReply) bool {
	return v.Sound && v.Size == now.Size && v.MtimeSec == now.MtimeSec && v.MtimeNsec == now.MtimeNsec
}
