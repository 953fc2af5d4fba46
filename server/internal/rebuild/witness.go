package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/heal"
)

// A copy whose OST was absent from a cut may be void in that snapshot until it is repaired from the others. If those go out of sync
// first, no copy in sync has the version. So the healer takes it from a witness (mdd.Witness) before it overwrites or drops that copy.

// witness is a copy of a mirrored stripe whose version in one snapshot is right or void.
type witness struct {
	layout.Copy
	stripe   stripe
	epoch    fid.Epoch
	snapshot string
}

// witnesses lists the witnesses among the copies of a file, the newest snapshot first.
func (cp *copier) witnesses(file *heal.File) (list []witness, err error) {
	if len(cp.epochs()) == 0 {
		return nil, nil
	}
	all, err := cp.files.Witnesses(file.FID)
	if err != nil {
		return nil, err
	}
	for _, w := range all {
		if c, object := file.Layout.FindCopy(w.Stripe); object != nil && !c.Coded() {
			s := stripe{component: c, index: object.Index, copies: c.CopiesOf(object.Index)}
			list = append(list, witness{Copy: *object, stripe: s, epoch: w.Snapshot.Epoch, snapshot: w.Snapshot.Name})
		}
	}
	return list, nil
}

// hasVersion reports whether one of some copies has a version that is not void.
func (cp *copier) hasVersion(file *heal.File, copies []layout.Copy, epoch fid.Epoch) (bool, error) {
	for _, c := range copies {
		p := cp.newHistoryPass(file, []layout.Copy{c}, []fid.Epoch{epoch})
		_, err := p.describe(nil)
		_, missing := errors.AsType[missingError](err)
		switch {
		case missing, errors.Is(err, status.IO): // A lost or damaged object must not keep itself from being replaced.
		case err != nil:
			return false, err
		case p.versions[0][0].Sound:
			return true, nil
		}
	}
	return false, nil
}

// restoreVersions gives some copies in sync the versions that they all lack. targets returns those copies for a witness, or none to
// leave the witness out. Witnesses whose OSTs are down cannot be asked.
func (cp *copier) restoreVersions(ctx context.Context, file *heal.File, targets func(witness) []layout.Copy) error {
	witnesses, err := cp.witnesses(file)
	if err != nil {
		return err
	}
	for _, w := range witnesses {
		if err := cp.restoreVersion(ctx, file, w, targets(w)); err != nil {
			return err
		}
	}
	return nil
}

// restoreVersion is restoreVersions for one witness.
func (cp *copier) restoreVersion(ctx context.Context, file *heal.File, w witness, targets []layout.Copy) error {
	ost := cp.osts.view.Load().osts[w.OST]
	isDown := !ost.ready && !ost.expected
	if isDown || len(targets) == 0 || slices.Contains(targets, w.Copy) {
		return nil
	}
	if has, err := cp.hasVersion(file, targets, w.epoch); has || err != nil {
		return err
	}
	if ost.expected {
		return fmt.Errorf("%s may have the only copy of the snapshot %q, and is still starting", cp.osts.link(w.OST).Name(), w.snapshot)
	}
	if has, err := cp.hasVersion(file, []layout.Copy{w.Copy}, w.epoch); !has || err != nil {
		return err
	}
	p := cp.newHistoryPass(file, append([]layout.Copy{w.Copy}, targets...), []fid.Epoch{w.epoch})
	p.needsVerification = true
	p.fromWitness = true
	if err := p.run(ctx); err != nil {
		return err
	}
	_, err := cp.confirm([]*pass{p.pass})
	return err
}

// leavesFor returns a function that reports whether a copy is missing from the layout rest.
func leavesFor(rest *layout.Layout) func(layout.Copy) bool {
	stays := map[layout.Stripe]bool{}
	for c := range rest.Objects {
		stays[c.Stripe] = true
	}
	return func(c layout.Copy) bool { return !stays[c.Stripe] }
}

// checkVersionsStay refuses to leave a file with only the objects of rest, if a witness would go with a version that they lack.
func (cp *copier) checkVersionsStay(file *heal.File, rest *layout.Layout) error {
	witnesses, err := cp.witnesses(file)
	if err != nil {
		return err
	}
	v, leaves := cp.osts.view.Load(), leavesFor(rest)
	for _, w := range witnesses {
		if !leaves(w.Copy) {
			continue
		}
		if err := cp.checkVersionStays(file, v, w, slices.DeleteFunc(v.sources(w.stripe), leaves)); err != nil {
			return status.Errorf(status.Busy, "mirror %d may be alone in having the file's bytes of the snapshot %q, and is kept: %v",
				w.Mirror, w.snapshot, err)
		}
	}
	return nil
}

// checkVersionStays is checkVersionsStay for one witness. Its error says what to do.
func (cp *copier) checkVersionStays(file *heal.File, v *view, w witness, staying []layout.Copy) error {
	if has, err := cp.hasVersion(file, staying, w.epoch); has || err != nil {
		return err
	}
	if !v.osts[w.OST].ready {
		return fmt.Errorf("start %s and run lfs mirror resync, or destroy the snapshot", cp.osts.link(w.OST).Name())
	}
	if has, err := cp.hasVersion(file, []layout.Copy{w.Copy}, w.epoch); !has || err != nil {
		return err
	}
	return errors.New("run lfs mirror resync first")
}

// checkWitnessesAligned ends the alignment of a file. A witness that has gone out of sync since the cut may lack what the others got.
func (cp *copier) checkWitnessesAligned(file *heal.File, epoch fid.Epoch) error {
	witnesses, err := cp.witnesses(file)
	if slices.ContainsFunc(witnesses, func(w witness) bool { return w.epoch == epoch && !inSync(w.Copy) }) {
		return errors.New("one of its copies has gone out of sync meanwhile")
	}
	return err
}
