package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/server/internal/heal"
)

// shardRepairer is what the steps for mirrors need for the coded components of the same file.
type shardRepairer interface {
	repairShards(context.Context, work) error
	markLost(context.Context, work, missingError) error
}

// mirrorer keeps the mirrors of files equal and complete: it has the steps tidy, align, repair, compare, copy and settle.
type mirrorer struct {
	ctx      context.Context // ends the work that is no step of a job
	files    *heal.Files
	osts     *ostTable
	queue    *jobQueue
	copier   *copier
	placer   *placer
	shards   shardRepairer
	epochs   func() []fid.Epoch
	nameOf   func(fid.FID) string
	log      *slog.Logger
	counters mirrorCounters

	// marking is held shared while a file is marked in sync, and exclusively while none may be.
	marking longlock.RWMutex
}

// tidy drops copies only as prepareTidy has examined them. It returns errChanged if the copies or the choice among them have changed since.
func (mr *mirrorer) tidy(ctx context.Context, w work) error {
	examined := slices.Collect(w.x.file.Layout.Objects)
	rest := w.x.file.Layout.Clone()
	if !w.x.file.Restored {
		w.x.tidy(&rest)
		if err := mr.prepareTidy(ctx, w, &rest); err != nil {
			return err
		}
	}
	_, err := w.change(ctx, func(x situation, l *layout.Layout) error {
		present := slices.Collect(l.Objects)
		if (x.file.Restored || !x.tidy(l)) && l.Gen > x.fence {
			return heal.ErrUnchanged
		}
		dropped := missingFrom(l, present)
		isAsExamined := slices.Equal(present, examined) && slices.Equal(dropped, missingFrom(&rest, examined))
		if len(dropped) > 0 && !isAsExamined {
			return errChanged
		}
		l.Gen = max(l.Gen, x.fence)
		return nil
	})
	return err
}

// missingFrom returns those of some copies whose objects are not in the layout l.
func missingFrom(l *layout.Layout, copies []layout.Copy) []layout.Copy {
	leaves := leavesFor(l)
	return slices.DeleteFunc(slices.Clone(copies), func(c layout.Copy) bool { return !leaves(c) })
}

// prepareTidy sees that the copies in the layout rest lack nothing that the file's other copies have.
func (mr *mirrorer) prepareTidy(ctx context.Context, w work, rest *layout.Layout) error {
	leaves := leavesFor(rest)
	err := mr.copier.restoreVersions(ctx, w.x.file, func(from witness) []layout.Copy {
		if !leaves(from.Copy) {
			return nil
		}
		return w.x.sources(from.stripe)
	})
	if err == nil && len(w.x.departures) > 0 { // A drain drops a stale copy, which may be all that is left.
		_, err = mr.checkStaying(ctx, w.x.file, rest)
	}
	return err
}

// checkRemoval is heal.Hooks.CheckRemoval.
func (mr *mirrorer) checkRemoval(ctx context.Context, file *heal.File, rest *layout.Layout) ([]layout.Stripe, error) {
	verified, err := mr.checkStaying(ctx, file, rest)
	if err != nil {
		return nil, err
	}
	return verified, mr.copier.checkVersionsStay(file, rest)
}

// checkStaying is checkRemoval for the live file. It reads every stripe that would lose a copy.
func (mr *mirrorer) checkStaying(ctx context.Context, file *heal.File, rest *layout.Layout) ([]layout.Stripe, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(mr.ctx, cancel)()
	stays := map[layout.Stripe]bool{}
	for c := range rest.Objects {
		stays[c.Stripe] = true
	}
	var verified []layout.Stripe
	for s := range stripesOf(&file.Layout) {
		if !slices.ContainsFunc(s.copies, func(c layout.Copy) bool { return !stays[c.Stripe] }) {
			continue
		}
		if file.Restored {
			return nil, status.Errorf(status.Busy,
				"since the restore it is not known which copy is the newest: start the OSTs of all")
		}
		staying, err := mr.copier.checkStripe(ctx, file, s, stays)
		if mr.ctx.Err() != nil {
			return nil, status.Stopping
		}
		if err != nil {
			return nil, status.Errorf(status.Busy, "the mirror may have the last good copy of stripe %d, and is kept: %v",
				s.index, err)
		}
		verified = append(verified, staying...)
	}
	return verified, nil
}

// dropMissing takes a copy without an object out of the layout, if another copy has one. The next step replaces it.
func (mr *mirrorer) dropMissing(ctx context.Context, w work, missing missingError) error {
	file, err := mr.files.File(w.x.file.FID)
	if err != nil {
		return err
	}
	component, lost := file.Layout.FindCopy(missing.object)
	if lost == nil {
		return nil
	}
	if component.Seal != nil && !inSync(*lost) { // The step tidy drops it.
		return nil
	}
	if component.Coded() {
		return mr.shards.markLost(ctx, w, missing)
	}
	for _, c := range w.x.sources(stripe{component: component, index: lost.Index, copies: component.CopiesOf(lost.Index)}) {
		probe := mr.copier.newPass(passVerify, file, []layout.Copy{c})
		// Unlike STAT, this verb notices an open object whose file was deleted.
		_, err := probe.members[0].heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_FIND_DAMAGE})
		if _, gone := errors.AsType[missingError](err); gone || c.Stripe == missing.object {
			continue
		} else if err != nil {
			return err
		}
		_, err = w.change(ctx, func(_ situation, l *layout.Layout) error {
			if !probe.valid(l) {
				return errChanged
			}
			component, _ := l.FindCopy(c.Stripe)
			component.Copies = slices.DeleteFunc(component.Copies, func(c layout.Copy) bool {
				return c.Stripe == missing.object
			})
			return nil
		})
		if err == nil {
			mr.log.Warn("a copy is gone, and is made anew", "fid", file.FID.String(), "err", missing)
		}
		return err
	}
	return fmt.Errorf("%w, and %w", missing, errDamaged)
}

// repair rewrites the blocks that the OSTs know to be damaged.
func (mr *mirrorer) repair(ctx context.Context, w work) (failure error) {
	failure = mr.copier.restoreVersions(ctx, w.x.file, func(from witness) []layout.Copy { return w.x.sources(from.stripe) })
	for s := range stripesOf(&w.x.file.Layout) {
		if len(s.component.Copies) == 0 {
			continue
		}
		p := mr.copier.newPass(passRepair, w.x.file, w.x.sources(s))
		note := func(err error) {
			if _, missing := errors.AsType[missingError](err); missing || failure == nil {
				failure = err
			}
		}
		for _, m := range p.members {
			note(p.repair(ctx, m))
		}
		note(mr.repairHistory(ctx, w, w.x.sources(s))) // Last, since each repair leaves a lost image.
		for _, m := range p.members {
			note(mr.recheckAfterRepair(w, m))
		}
		p.noteRepairs()
	}
	err := mr.shards.repairShards(ctx, w)
	if _, missing := errors.AsType[missingError](err); missing {
		return err
	}
	return cmp.Or(failure, err)
}

// repairHistory repairs what snapshots have of the copies of a stripe.
func (mr *mirrorer) repairHistory(ctx context.Context, w work, copies []layout.Copy) error {
	p, err := mr.copier.equalizeHistory(ctx, w.x.file, copies, w.x.file.Layout.Unsettled && w.x.needsVerification())
	if err == nil && p != nil && p.changed {
		_, err = mr.copier.confirm([]*pass{p})
	}
	return err
}

// recheckAfterRepair is member.recheck for a mirror's copy. Damage that no copy could repair does not count if nobody
// reads it.
func (mr *mirrorer) recheckAfterRepair(w work, m *member) error {
	damage := m.recheck()
	if !errors.Is(damage, errDamaged) || len(mr.epochs()) == 0 {
		return damage
	}
	f := w.x.file.FID
	epochs, err := mr.files.EpochsRead(f, m.Stripe)
	if err != nil {
		return damage
	}
	m.link.dismiss(f, m.Copy, epochs)
	return m.recheck()
}

// compare verifies the copies of a file, and makes them equal.
func (mr *mirrorer) compare(ctx context.Context, w work) error {
	file := w.x.file
	if !file.Layout.Unsettled {
		// A read has failed. No write can have made these copies differ, so nothing says that the primary is right if
		// they do.
		if err := mr.reconcileSizes(ctx, w); err != nil {
			return err
		}
		if err := mr.leaveDamageToRepair(w, mr.repair(ctx, w)); err != nil {
			return err
		}
		if ost, found := w.x.uncheckedOST(len(mr.epochs()) > 0); found {
			return fmt.Errorf("its object on %s is yet to be checked: that OST is down", mr.osts.link(ost).Name())
		}
		_, err := mr.files.Compared(ctx, file)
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
		sources := mr.osts.view.Load().sources(s)
		if len(sources) < len(s.filter(inSync)) {
			return errors.New("an OST with one of its copies is down")
		}
		if len(sources) > 1 {
			p := mr.copier.newPass(passCompare, file, sources)
			p.patience = w.failures + 1
			if err := p.run(ctx); err != nil {
				return err
			}
			p.noteRepairs()
			if err := p.runHistory(ctx, sources, false); err != nil {
				return err
			}
			passes = append(passes, p)
		}
	}
	if _, err := mr.copier.confirm(passes); err != nil {
		return err
	}
	if w.x.file.Compare { // A writer reports a shard that it cannot read in this way.
		if err := mr.leaveDamageToRepair(w, mr.shards.repairShards(ctx, w)); err != nil {
			return err
		}
	}
	mr.counters.compared.Inc()
	_, err = mr.files.Compared(ctx, file)
	return err
}

// leaveDamageToRepair returns the error of a comparison's repair, unless that is damage. Damage goes to the step
// repair, which lists the file and tries again: the comparison may be alone in knowing of it.
func (mr *mirrorer) leaveDamageToRepair(w work, err error) error {
	if !errors.Is(err, errDamaged) {
		return err
	}
	mr.queue.noteDamage(w.x.file.FID)
	return nil
}
