package rebuild

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
	"golang.org/x/sync/errgroup"
)

// stripesAtOnce bounds the stripes of one file that are copied in parallel.
const stripesAtOnce = 16

// copy carries out the file's transfers. Those that succeed count even if others fail.
func (mr *mirrorer) copy(ctx context.Context, w work) error {
	transfers, reserved, failure := mr.placer.reserve(ctx, &w.x.file.Layout, w.x.transfers())
	if len(transfers) == 0 {
		return failure
	}
	defer mr.placer.incoming.release(transfers)
	file, err := w.change(ctx, func(x situation, l *layout.Layout) error { return x.begin(transfers) }, reserved...)
	if err != nil {
		return err
	}
	passes, err := mr.fillAll(ctx, w, file, transfers)
	failure = cmp.Or(failure, err)
	if passes, err = mr.copier.confirm(passes); len(passes) == 0 {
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

// fillAll runs the passes of the transfers, and returns those that have succeeded and the error of another one. Stripes
// are copied in parallel. The transfers of one stripe take turns, since each begins by holding all of the same source.
func (mr *mirrorer) fillAll(ctx context.Context, w work, file *heal.File, transfers []transfer) ([]*pass, error) {
	passes := make([]*pass, len(transfers))
	errs := make([]error, len(transfers))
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
				passes[i], errs[i] = mr.fill(ctx, w, file, transfers[i])
			}
			return nil
		})
	}
	_ = all.Wait() // The errors are in errs.
	return slices.DeleteFunc(passes, func(p *pass) bool { return p == nil }), cmp.Or(errs...)
}

// fill runs the pass of one transfer, and returns it if it has succeeded.
func (mr *mirrorer) fill(ctx context.Context, w work, file *heal.File, t transfer) (*pass, error) {
	c, target := file.Layout.FindCopy(t.target.Stripe)
	s := stripe{component: c, index: target.Index, copies: c.CopiesOf(target.Index)}
	sources := mr.osts.view.Load().sources(s)
	if len(sources) == 0 {
		return nil, errors.New("no OST with a copy in sync is up")
	}
	p := mr.copier.newPass(passCopy, file, []layout.Copy{sources[0], *target})
	p.patience = w.failures
	p.advance = w.advance
	if err := p.run(ctx); err != nil {
		return nil, err
	}
	if p.lost.Load() {
		return nil, errDamaged
	}
	err := mr.copier.restoreVersions(ctx, file, func(from witness) []layout.Copy {
		if !slices.Contains(s.copies, from.Copy) {
			return nil
		}
		return sources
	})
	if err != nil {
		return nil, err
	}
	// Only the first source has taken part in the pass, so the live bytes of the others may differ from the target's.
	sourcesMayDiffer := len(sources) > 1 && file.Layout.Unsettled && w.x.needsVerification()
	if err := p.runHistory(ctx, append(sources, *target), sourcesMayDiffer); err != nil {
		return nil, err
	}
	if err := p.markComplete(); err != nil {
		return nil, err
	}
	return p, nil
}

// begin makes the targets of the transfers Syncing, if the file still needs them.
func (x situation) begin(transfers []transfer) error {
	l, needed := &x.file.Layout, x.transfers()
	for _, t := range transfers {
		if !slices.ContainsFunc(needed, func(n transfer) bool {
			sameCopy := n.component == t.component && n.target.Index == t.target.Index && n.target.Mirror == t.target.Mirror
			placeFits := len(t.places) > 0 && slices.Contains(n.places, t.target.OST)
			return sameCopy && (n.target == t.target || placeFits)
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
	if l.Unsettled && x.needsVerification() { // The source may have missed a write, and the target with it: see pass.raise.
		raiseSince(l, source, false)
	}
	component, c := l.FindCopy(target.Stripe)
	c.State = layout.InSync
	c.Since = l.Gen
	component.Copies = slices.DeleteFunc(component.Copies, func(c layout.Copy) bool {
		return c.Index == target.Index && c.Mirror == target.Mirror && c.Stripe != target.Stripe
	})
	if _, primary := l.FindCopy(component.Stripes[target.Index]); primary == nil {
		component.Stripes[target.Index] = target.Stripe
	}
	component.Arrange()
}
