package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/errgroup"
)

// This file has the step reconstruct, the repair of coded components, and what the steps on such components share.

// targets are the new objects of one step on sealed components. None of them counts before the step's last change.
type targets struct {
	placer    *placer
	view      *view
	transfers []transfer
	reserved  []*osp.Allocation
}

// add reserves the object of a transfer, outside of the failure domains of those earlier targets that rival picks.
func (ts *targets) add(ctx context.Context, t transfer, rival func(transfer) bool) error {
	t.places = slices.DeleteFunc(slices.Clone(t.places), func(ost layout.OSTIndex) bool {
		return slices.ContainsFunc(ts.transfers, func(other transfer) bool {
			return rival(other) && ts.view.osts[other.target.OST].Domain == ts.view.osts[ost].Domain
		})
	})
	if len(t.places) == 0 {
		return errNoPlace
	}
	reserve := ts.placer.reserveWithRoom
	if t.makesRoom {
		reserve = ts.placer.reserveInHeadroom
	}
	a, err := reserve(ctx, t.places, t.bytes)
	if err != nil {
		return err
	}
	t.target.Stripe = a.Stripes()[0]
	t.target.State = layout.Syncing
	ts.transfers = append(ts.transfers, t)
	ts.reserved = append(ts.reserved, a)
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

// fillTargets gives all targets their bytes. It returns the passes that have succeeded, each with its target last, and
// the error of another one.
func (k *coder) fillTargets(ctx context.Context, w work, file *heal.File, transfers []transfer, pace *pacer) ([]*pass, error) {
	passes := make([]*pass, len(transfers))
	errs := make([]error, len(transfers))
	var all errgroup.Group
	all.SetLimit(stripesAtOnce)
	for i, t := range transfers {
		all.Go(func() error {
			passes[i], errs[i] = k.fillShard(ctx, w, file, t.target, pace)
			return nil
		})
	}
	_ = all.Wait() // The errors are in errs.
	return slices.DeleteFunc(passes, func(p *pass) bool { return p == nil }), cmp.Or(errs...)
}

// fillShard copies a shard's object if that can be read whole, and else computes it from the others of its set.
func (k *coder) fillShard(ctx context.Context, w work, file *heal.File, target layout.Copy, pace *pacer) (*pass, error) {
	c, _ := file.Layout.FindCopy(target.Stripe)
	v := k.osts.view.Load()
	if old, ok := c.ShardAt(target.Index); ok && v.osts[old.OST].ready {
		p := k.copier.newPass(passCopy, file, []layout.Copy{old, target})
		// The seal keeps writers away, and its fence has to stay.
		p.fence = 0
		p.pace = pace
		p.advance = w.advance
		if err := k.copier.checkLength(file, c, old); err != nil {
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
	p := k.copier.newSetPass(file, c, sources, []layout.Copy{target})
	p.pace = pace
	p.advance = w.advance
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

// reconstruct replaces shards of one component, which bounds the work that a thaw interrupts. Those that succeed count
// even if others fail.
func (k *coder) reconstruct(ctx context.Context, w work) (failure error) {
	ts := targets{placer: k.placer, view: w.x.view}
	was := &w.x.file.Layout
	needed := w.x.replacements()
	c := was.ByID(slices.MinFunc(needed, func(a, b transfer) int { return a.sources - b.sources }).component)
	for _, t := range slices.DeleteFunc(needed, func(t transfer) bool { return t.component != c.ID }) {
		sameSet := func(o transfer) bool { return c.SetOf(o.target.Index) == c.SetOf(t.target.Index) }
		err := ts.add(ctx, t, sameSet)
		failure = cmp.Or(failure, err)
	}
	if len(ts.transfers) == 0 {
		return failure
	}
	defer k.placer.incoming.release(ts.transfers)
	file, err := w.change(ctx, func(_ situation, l *layout.Layout) error { return ts.enter(was, l) }, ts.reserved...)
	if err != nil {
		return err
	}
	passes, unfilled := k.fillTargets(ctx, w, file, ts.transfers, k.copier.pace)
	passes, unconfirmed := k.copier.confirm(passes)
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

// replaceShard lets a filled target take the place of its shard's object, and reports whether the layout still has the
// target.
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
		c.Copies[target.Index] = target
		c.Stripes[target.Index] = target.Stripe
		c.Seal.Shards[target.Index].Lost = false
	}
	c.Arrange()
	return true
}

// markLost takes a shard whose object is missing or short out of use, so that it is reconstructed. If too few others
// are left for that, the layout keeps the object, which an administrator may yet bring back.
func (k *coder) markLost(ctx context.Context, w work, missing missingError) error {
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
		k.log.Warn("an object of a coded file is gone, and is reconstructed", "fid", w.x.file.FID.String(), "err", missing)
	}
	return err
}

// repairShards rewrites the damaged blocks of coded components. It ends at the first set with objects that are missing.
func (k *coder) repairShards(ctx context.Context, w work) (failure error) {
	file := w.x.file
	for i := range file.Layout.Components {
		c := &file.Layout.Components[i]
		for number := 0; c.Coded() && number < c.SetCount(); number++ {
			err := k.repairSet(ctx, w, c, c.Set(number))
			if _, missing := errors.AsType[missingError](err); missing {
				return err
			}
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

func (k *coder) repairSet(ctx context.Context, w work, c *layout.Component, set layout.Set) (failure error) {
	readable := w.x.readable(c, set)
	var gone []error
	for _, object := range readable {
		err := k.copier.checkLength(w.x.file, c, object)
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
		p := k.copier.newSetPass(w.x.file, c, slices.Delete(slices.Clone(readable), i, i+1), []layout.Copy{object})
		err := p.repair(ctx)
		failure = cmp.Or(failure, err)
		p.noteRepairs()
	}
	return failure
}
