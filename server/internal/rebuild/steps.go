package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// work is one run of a step.
type work struct {
	*Healer
	x situation
	// failures counts the runs before it that have failed.
	failures int
	// advance is told of bytes that are done, and expect of those that a thaw begins with.
	advance, expect func(bytes uint64)
}

func (w work) run(ctx context.Context, s step) (err error) {
	switch s {
	case stepTidy:
		err = w.tidy(ctx)
	case stepAlign:
		err = w.align(ctx)
	case stepRepair:
		err = w.repair(ctx)
	case stepCompare:
		err = w.compare(ctx)
	case stepCopy:
		err = w.copy(ctx)
	case stepThaw:
		err = w.thaw(ctx)
	case stepReconstruct:
		err = w.reconstruct(ctx)
	case stepEncode:
		err = w.encode(ctx)
	}
	if missing, ok := errors.AsType[missingError](err); ok {
		return cmp.Or(w.dropMissing(ctx, missing), err)
	}
	return err
}

// change makes an own change. edit gets the situation as it is once LAYOUT has been recalled, which can take seconds.
func (w work) change(ctx context.Context, edit func(x situation, l *layout.Layout) error, reserved ...*osp.Allocation) (*heal.File, error) {
	return w.o.Files.Change(ctx, w.x.file.FID, func(file *heal.File) error {
		x := w.x
		x.view, x.file = w.view.Load(), file
		return edit(x, &file.Layout)
	}, reserved...)
}

func (w work) tidy(ctx context.Context) error {
	if w.x.file.Restored && w.x.mayElect() {
		return w.elect(ctx)
	}
	if len(w.x.order) > 0 && !w.x.file.Restored { // A drain drops a stale copy, which may be all that is left.
		rest := w.x.file.Layout.Clone()
		w.x.tidy(&rest)
		if _, err := w.checkRemoval(ctx, w.x.file, &rest); err != nil {
			return err
		}
	}
	_, err := w.change(ctx, func(x situation, l *layout.Layout) error {
		if (x.file.Restored || !x.tidy(l)) && l.Gen > x.fence {
			return heal.ErrUnchanged
		}
		l.Gen = max(l.Gen, x.fence)
		return nil
	})
	return err
}

// dropMissing takes a copy without an object out of the layout, if another copy has one. The next step replaces it.
func (w work) dropMissing(ctx context.Context, missing missingError) error {
	file, err := w.o.Files.File(w.x.file.FID)
	if err != nil {
		return err
	}
	component, lost := file.Layout.FindCopy(missing.object)
	if lost == nil || component.Seal != nil && !inSync(*lost) { // The step tidy drops the second.
		return nil
	}
	if component.Coded() {
		return w.markLost(ctx, missing)
	}
	for _, c := range w.x.sources(stripe{component: component, index: lost.Index, copies: component.CopiesOf(lost.Index)}) {
		witness := w.newPass(passVerify, file, []layout.Copy{c})
		// Unlike STAT, this verb notices an open object whose file was deleted.
		_, err := witness.members[0].heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE})
		if _, gone := errors.AsType[missingError](err); gone || c.Stripe == missing.object {
			continue
		} else if err != nil {
			return err
		}
		_, err = w.change(ctx, func(_ situation, l *layout.Layout) error {
			if !witness.valid(l) {
				return errChanged
			}
			component, _ := l.FindCopy(c.Stripe)
			component.Copies = slices.DeleteFunc(component.Copies, func(c layout.Copy) bool { return c.Stripe == missing.object })
			return nil
		})
		if err == nil {
			w.o.Log.Warn("a copy is gone, and is made anew", "fid", file.FID.String(), "err", missing)
		}
		return err
	}
	return fmt.Errorf("%w, and %w", missing, errDamaged)
}

// repair rewrites the blocks that the OSTs know to be damaged.
func (w work) repair(ctx context.Context) (failure error) {
	for s := range stripesOf(&w.x.file.Layout) {
		if len(s.component.Copies) == 0 {
			continue
		}
		p := w.newPass(passRepair, w.x.file, w.x.sources(s))
		note := func(err error) {
			if _, missing := errors.AsType[missingError](err); missing || failure == nil {
				failure = err
			}
		}
		for _, m := range p.members {
			note(p.repair(ctx, m))
		}
		note(w.repairHistory(ctx, w.x.sources(s))) // Last, since each repair leaves a lost image.
		for _, m := range p.members {
			note(w.recheckAfterRepair(m))
		}
		w.noteRepairs(p)
	}
	err := w.repairShards(ctx)
	if _, missing := errors.AsType[missingError](err); missing {
		return err
	}
	return cmp.Or(failure, err)
}

// repairHistory mends what snapshots have of the copies of a stripe.
func (w work) repairHistory(ctx context.Context, copies []layout.Copy) error {
	p, err := w.equalizeHistory(ctx, w.x.file, copies, w.x.file.Layout.Unsettled && w.x.doubted())
	if err == nil && p != nil && p.changed {
		_, err = w.confirm([]*pass{p})
	}
	return err
}

// repair mends the ranges in which m is damaged.
func (p *pass) repair(ctx context.Context, m *member) error {
	for start := uint64(0); start < layout.MaxObjectSize; start += rangeBytes {
		found, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE, Start: start})
		if err != nil {
			return err
		}
		if found.Next == extent.EOF {
			break
		}
		start = max(start, found.Next&^(rangeBytes-1))
		if err := p.mend(ctx, &heldRange{start: start}); err != nil {
			return err
		}
	}
	if p.repaired.Load() > 0 {
		if _, err := p.h.confirm([]*pass{p}); err != nil {
			return err
		}
	}
	return nil
}

// recheck takes m off its OST's list of damaged files, if it is sound.
func (m *member) recheck() error {
	state, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_RECHECK})
	if err == nil && state.Damaged {
		return fmt.Errorf("%s: %w", m.link.Name(), errDamaged)
	}
	return err
}

func (w work) noteRepairs(p *pass) {
	if n := p.repaired.Load(); n > 0 {
		w.note(stats.Event{
			Kind:    stats.EventDamage,
			Subject: p.file.FID.String(),
			Title:   "was repaired from another copy",
			Cause:   fmt.Sprintf("damaged blocks: %d", n),
		})
	}
}

// compare ends the doubt about a file.
func (w work) compare(ctx context.Context) error {
	file := w.x.file
	if !file.Layout.Unsettled {
		// A read has failed. No write can have made these copies differ, so nothing says that the primary is right if they do.
		if err := w.reconcileSizes(ctx); err != nil {
			return err
		}
		if err := w.leaveDamageToRepair(w.repair(ctx)); err != nil {
			return err
		}
		if ost, found := w.x.uncheckedOST(len(w.o.Epochs()) > 0); found {
			return fmt.Errorf("its object on %s is yet to be checked: that OST is down", w.link(ost).Name())
		}
		_, err := w.o.Files.Compared(ctx, file)
		return err
	}
	file, err := w.change(ctx, func(x situation, l *layout.Layout) error {
		x.tidy(l)
		return nil
	})
	if err != nil {
		return err
	}
	var passes []*pass
	for s := range stripesOf(&file.Layout) {
		sources := w.view.Load().sources(s)
		if len(sources) < len(s.filter(inSync)) {
			return errors.New("an OST with one of its copies is down")
		}
		if len(sources) > 1 {
			p := w.newPass(passCompare, file, sources)
			p.patience = w.failures + 1
			if err := p.run(ctx); err != nil {
				return err
			}
			w.noteRepairs(p)
			if err := p.runHistory(ctx, sources); err != nil {
				return err
			}
			passes = append(passes, p)
		}
	}
	if _, err := w.confirm(passes); err != nil {
		return err
	}
	if w.x.file.Compare { // A writer reports a shard that it cannot read in this way.
		if err := w.leaveDamageToRepair(w.repairShards(ctx)); err != nil {
			return err
		}
	}
	w.counters.compared.Inc()
	_, err = w.o.Files.Compared(ctx, file)
	return err
}

// leaveDamageToRepair returns the error of a comparison's repair, unless that is damage. Damage goes to the step repair, which lists the file
// and tries again: the comparison may be alone in knowing of it.
func (w work) leaveDamageToRepair(err error) error {
	if !errors.Is(err, errDamaged) {
		return err
	}
	w.noteDamage(w.x.file.FID)
	return nil
}
