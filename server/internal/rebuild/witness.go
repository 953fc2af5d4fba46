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

// A snapshot that is made while OSTs are absent may have a stripe on one copy only: the original (heal.Original). The others
// are repaired when their OSTs return. If the original goes out of sync before that, no copy in sync has the version. So it is
// taken from the original before that is overwritten or dropped.

// original is a heal.Original that its stripe still has.
type original struct {
	layout.Copy
	stripe   stripe
	epoch    fid.Epoch
	snapshot string
}

// originals returns those of a file, the newest snapshot first.
func (cp *copier) originals(file *heal.File) (list []original, err error) {
	if len(cp.epochs()) == 0 {
		return nil, nil
	}
	all, err := cp.files.Originals(file.FID)
	if err != nil {
		return nil, err
	}
	for _, o := range all {
		if c, object := file.Layout.FindCopy(o.Stripe); object != nil && !c.Coded() {
			s := stripe{component: c, index: object.Index, copies: c.CopiesOf(object.Index)}
			list = append(list, original{Copy: *object, stripe: s, epoch: o.Snapshot.Epoch, snapshot: o.Snapshot.Name})
		}
	}
	return list, nil
}

// hasVersion reports whether one of some copies has a version that is not void.
func (cp *copier) hasVersion(file *heal.File, copies []layout.Copy, epoch fid.Epoch) (bool, error) {
	if len(copies) == 0 {
		return false, nil
	}
	p := cp.newHistoryPass(file, copies, []fid.Epoch{epoch})
	if _, err := p.describe(nil); err != nil {
		return false, err
	}
	for _, versions := range p.versions {
		if versions[0].Sound {
			return true, nil
		}
	}
	return false, nil
}

// shareOriginals gives the copies in sync the versions that they lack, from the originals among some copies that are out of sync.
// It leaves out those whose OSTs are down.
func (cp *copier) shareOriginals(ctx context.Context, file *heal.File, among []layout.Copy) error {
	originals, err := cp.originals(file)
	if err != nil {
		return err
	}
	for _, o := range originals {
		if inSync(o.Copy) || !slices.Contains(among, o.Copy) {
			continue
		}
		if err := cp.share(ctx, file, o); err != nil {
			return err
		}
	}
	return nil
}

// share is shareOriginals for one.
func (cp *copier) share(ctx context.Context, file *heal.File, o original) error {
	v := cp.osts.view.Load()
	ost, sources := v.osts[o.OST], v.sources(o.stripe)
	if len(sources) == 0 || (!ost.ready && !ost.expected) {
		return nil
	}
	if shared, err := cp.hasVersion(file, sources, o.epoch); shared || err != nil {
		return err
	}
	if ost.expected {
		return fmt.Errorf("%s has the only copy of the snapshot %q, and is still starting", cp.osts.link(o.OST).Name(), o.snapshot)
	}
	sound, err := cp.hasVersion(file, []layout.Copy{o.Copy}, o.epoch)
	if errors.Is(err, status.IO) { // The object is damaged or outdated. That must not keep it from being replaced.
		return nil
	}
	if !sound || err != nil {
		return err
	}
	p := cp.newHistoryPass(file, append([]layout.Copy{o.Copy}, sources...), []fid.Epoch{o.epoch})
	p.needsVerification = true
	p.fromOriginal = true
	if err := p.run(ctx); err != nil {
		return err
	}
	_, err = cp.confirm([]*pass{p.pass})
	return err
}

// checkOriginalsStay refuses to leave a file with only the objects of rest, if an original would go with a version that they lack.
func (cp *copier) checkOriginalsStay(file *heal.File, rest *layout.Layout) error {
	originals, err := cp.originals(file)
	if err != nil {
		return err
	}
	objects := slices.Collect(rest.Objects)
	leaves := func(c layout.Copy) bool {
		return !slices.ContainsFunc(objects, func(o layout.Copy) bool { return o.Stripe == c.Stripe })
	}
	for _, o := range originals {
		if !leaves(o.Copy) {
			continue
		}
		staying := slices.DeleteFunc(cp.osts.view.Load().sources(o.stripe), leaves)
		shared, err := cp.hasVersion(file, staying, o.epoch)
		if err != nil {
			return status.Errorf(status.Busy, "the mirror may have the last copy of the snapshot %q, and is kept: %v", o.snapshot, err)
		}
		if !shared {
			return status.Errorf(status.Busy, "only mirror %d has the file's bytes of the snapshot %q: start %s and run lfs mirror resync, "+
				"or destroy the snapshot", o.Mirror, o.snapshot, cp.osts.link(o.OST).Name())
		}
	}
	return nil
}
