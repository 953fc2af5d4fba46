package rebuild

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/errgroup"
)

// stripesAtOnce bounds the stripes of one file that are copied in parallel.
const stripesAtOnce = 16

// copy carries out the file's transfers. Those that succeed count even if others fail.
func (w work) copy(ctx context.Context) error {
	transfers, reserved, failure := w.reserve(ctx, w.x.transfers())
	if len(transfers) == 0 {
		return failure
	}
	defer w.incoming.release(transfers)
	file, err := w.change(ctx, func(x situation, l *layout.Layout) error { return x.begin(transfers) }, reserved...)
	if err != nil {
		return err
	}
	passes, err := w.fillAll(ctx, file, transfers)
	failure = cmp.Or(failure, err)
	if passes, err = w.confirm(passes); len(passes) == 0 {
		return cmp.Or(failure, err)
	}
	failure = cmp.Or(failure, err)
	_, err = w.change(ctx, func(x situation, l *layout.Layout) error {
		for _, p := range passes {
			if p.valid(l) {
				x.complete(p.members[0].Stripe, p.members[1].Copy)
			} else {
				failure = cmp.Or(failure, errChanged)
			}
		}
		l.Simplify()
		return nil
	})
	return cmp.Or(err, failure)
}

// fillAll runs the passes of the transfers, and returns those that have succeeded and the error of another one. Stripes are copied in
// parallel. The transfers of one stripe take turns, since each begins by holding all of the same source.
func (w work) fillAll(ctx context.Context, file *heal.File, transfers []transfer) ([]*pass, error) {
	passes, errs := make([]*pass, len(transfers)), make([]error, len(transfers))
	byPrimary := map[layout.Stripe][]int{}
	for i, t := range transfers {
		c, target := file.Layout.FindCopy(t.target.Stripe)
		primary := c.Stripes[target.Index]
		byPrimary[primary] = append(byPrimary[primary], i)
	}
	var all errgroup.Group
	all.SetLimit(stripesAtOnce)
	for _, ofStripe := range byPrimary {
		all.Go(func() error {
			for _, i := range ofStripe {
				passes[i], errs[i] = w.fill(ctx, file, transfers[i])
			}
			return nil
		})
	}
	_ = all.Wait() // The errors are in errs.
	return slices.DeleteFunc(passes, func(p *pass) bool { return p == nil }), cmp.Or(errs...)
}

// fill runs the pass of one transfer, and returns it if it has succeeded.
func (w work) fill(ctx context.Context, file *heal.File, t transfer) (*pass, error) {
	c, target := file.Layout.FindCopy(t.target.Stripe)
	sources := w.view.Load().sources(stripe{component: c, index: target.Index, copies: c.CopiesOf(target.Index)})
	if len(sources) == 0 {
		return nil, errors.New("no OST with a copy in sync is up")
	}
	p := w.newPass(passCopy, file, []layout.Copy{sources[0], *target})
	p.patience, p.advance = w.failures, w.advance
	if err := p.run(ctx); err != nil {
		return nil, err
	}
	if p.lost.Load() {
		return nil, errDamaged
	}
	if err := p.runHistory(ctx, append(sources, *target)); err != nil {
		return nil, err
	}
	if err := p.markComplete(); err != nil {
		return nil, err
	}
	return p, nil
}

// reserve gives the transfers that need one an object. It returns those that can begin, and the error of another one.
func (w work) reserve(ctx context.Context, transfers []transfer) (ready []transfer, reserved []*osp.Allocation, failure error) {
	for _, t := range transfers {
		if len(t.places) > 0 {
			used := map[layout.OSTIndex]int{}
			for c := range w.x.file.Layout.ByID(t.component).Objects {
				used[c.OST]++
			}
			for _, other := range ready {
				used[other.target.OST]++
			}
			least := used[slices.MinFunc(t.places, func(a, b layout.OSTIndex) int { return used[a] - used[b] })]
			spread := slices.DeleteFunc(slices.Clone(t.places), func(ost layout.OSTIndex) bool { return used[ost] > least })
			a, err := w.reserveWithRoom(ctx, spread, t.bytes)
			if errors.Is(err, osp.ErrNoDomain) {
				a, err = w.reserveWithRoom(ctx, t.places, t.bytes)
			}
			if err != nil {
				failure = err
				continue
			}
			t.target.Stripe, reserved = a.Stripes()[0], append(reserved, a)
		}
		ready = append(ready, t)
	}
	return ready, reserved, failure
}

// begin makes the targets of the transfers Syncing, if the file still needs them.
func (x situation) begin(transfers []transfer) error {
	l, needed := &x.file.Layout, x.transfers()
	for _, t := range transfers {
		if !slices.ContainsFunc(needed, func(n transfer) bool {
			return n.component == t.component && n.target.Index == t.target.Index && n.target.Mirror == t.target.Mirror &&
				(n.target == t.target || len(t.places) > 0 && slices.Contains(n.places, t.target.OST))
		}) {
			return errChanged
		}
		t.target.State = layout.Syncing
		if _, c := l.FindCopy(t.target.Stripe); c != nil {
			*c = t.target
			continue
		}
		c := l.ByID(t.component)
		c.Expand()
		c.Copies = append(c.Copies, t.target)
	}
	return nil
}

// complete makes a target that was filled from source InSync, and drops the copy that it replaces.
func (x situation) complete(source layout.Stripe, target layout.Copy) {
	l := &x.file.Layout
	if l.Unsettled && x.doubted() { // The source may have missed a write, and the target with it: see pass.raise.
		raiseSince(l, source, false)
	}
	component, c := l.FindCopy(target.Stripe)
	c.State, c.Since = layout.InSync, l.Gen
	component.Copies = slices.DeleteFunc(component.Copies, func(c layout.Copy) bool {
		return c.Index == target.Index && c.Mirror == target.Mirror && c.Stripe != target.Stripe
	})
	if _, primary := l.FindCopy(component.Stripes[target.Index]); primary == nil {
		component.Stripes[target.Index] = target.Stripe
	}
	component.Arrange()
}

// placement describes the target of a copy pass.
func (p *pass) placement() *wirepb.Placement {
	component, target := p.file.Layout.FindCopy(p.members[1].Stripe)
	return p.placementOf(component, *target)
}

// placementOf describes an object that the pass fills for component c.
func (p *pass) placementOf(c *layout.Component, object layout.Copy) *wirepb.Placement {
	placement := osp.PlacementOf(&p.file.Attr, &p.file.Layout, c, object)
	placement.DataId = p.file.DataID.AppendKey(nil)
	return placement
}

// markComplete stores in the target of a copy pass that it has all data. That has to be on disk before the copy that
// it replaces is destroyed, so it precedes confirm.
func (p *pass) markComplete() error {
	placement := p.placement()
	placement.Complete = true
	_, err := p.members[1].heal(&wirepb.HealRequest{
		Verb: wirepb.HealRequest_STAT, Placement: placement, Uid: p.file.UID, Gid: p.file.GID, Project: p.file.ProjID,
	})
	return err
}
