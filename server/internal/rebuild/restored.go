package rebuild

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
)

// This file finds the newest copies of a file whose layout is that of a backup. An object's mtime only moves forward,
// and utimes(2) does not set it.

// mayElect reports whether each stripe has a source, and every copy can be asked or has been given up.
func (x situation) mayElect() bool {
	awaited := func(c layout.Copy) bool {
		o := x.osts[c.OST]
		givenUp := o.away && (o.deactivated || x.leaving(c))
		return !o.ready && !o.overdue && !givenUp
	}
	// A thaw under K+M raises the fences of at least K shards. So any M+1 shards tell whether there has been one.
	for _, s := range setsOf(&x.file.Layout) {
		set := s.component.SetOf(s.index)
		if countShards(s, awaited) > 0 && len(x.readable(s.component, set)) <= max(int(set.Parity), int(set.Data)-1) {
			return false
		}
	}
	for s := range stripesOf(&x.file.Layout) {
		moving := slices.ContainsFunc(s.copies, func(c layout.Copy) bool {
			return c.State == layout.Syncing && x.osts[c.OST].ready
		})
		lacksSource := len(x.sources(s)) == 0 && !moving
		if len(s.copies) > 1 && (lacksSource || slices.ContainsFunc(s.copies, awaited)) {
			return false
		}
	}
	return true
}

// electNow is heal.Hooks.Elect. A file that a user waits for does not queue behind all others.
func (rs *restorer) electNow(ctx context.Context, f fid.FID) error {
	file, err := rs.files.File(f)
	if err != nil || !file.Restored {
		return err
	}
	x := situation{view: rs.osts.refresh(), file: file}
	if x.mayElect() {
		err := rs.elect(ctx, work{files: rs.files, view: rs.osts.view.Load, x: x})
		if err == nil || errors.Is(err, errChanged) { // The MDT looks at the file again.
			return nil
		}
		x.view = rs.osts.refresh()
		if x.mayElect() {
			return err
		}
	}
	for c := range file.Layout.Objects {
		if o := x.osts[c.OST]; !o.ready && !(o.away && o.deactivated) {
			return status.Errorf(status.NoOST, "the MDT was restored, and OST%04x may have the newest copy of %v: "+
				"start that OST, or run lctl deactivate -P if it is gone for good", uint32(c.OST), f)
		}
	}
	return status.Errorf(status.IO, "the copies of %v that were in sync at the backup are on deactivated OSTs: "+
		"lfs mirror read salvages another", f)
}

// elect makes the newest copy of each stripe its primary, and clears Restored.
func (rs *restorer) elect(ctx context.Context, w work) error {
	// Otherwise copies would be rebuilt that exist among the kept objects. The background scan logs the error.
	unattached := rs.reattach(ctx)
	seen := w.x.file
	finished, err := rs.finishedCopies(w)
	if err != nil {
		return err
	}
	fences := map[layout.Stripe]uint32{}
	mtimes, unfit, err := rs.statCopies(w, fences)
	if err != nil {
		return err
	}
	if err := w.x.awaitParity(mtimes, unattached); err != nil {
		return err
	}
	_, err = w.change(ctx, func(x situation, l *layout.Layout) error {
		if !x.file.Restored {
			return heal.ErrUnchanged
		}
		if !slices.Equal(slices.Collect(l.Objects), slices.Collect(seen.Layout.Objects)) ||
			x.file.Token.Writer != seen.Token.Writer {
			return errChanged
		}
		x.file.Spared = unfit.foreign
		voidSeals(l, fences)
		for s := range stripesOf(l) {
			if err := unfit.exclude(s, mtimes, l.Gen); err != nil {
				return err
			}
		}
		for s := range stripesOf(l) {
			x.completeMove(s, finished, mtimes)
			x.preferNewest(s, mtimes, seen.Writers || x.file.Writers)
		}
		x.file.Restored = false
		return nil
	})
	return err
}

// awaitParity refuses an election while a component with a code lacks an object, and parity from after the backup may yet
// join it. Rebuilding the component's mirrors would void that parity. found has the objects that exist, and unattached
// is Reattach's error.
func (x situation) awaitParity(found map[layout.Stripe]time.Time, unattached error) error {
	exists := func(o layout.Copy) bool {
		_, ok := found[o.Stripe]
		return ok
	}
	if !x.file.Layout.HasCode() || x.file.Layout.ReadableFrom(extent.EOF, exists) {
		return nil
	}
	if unattached != nil {
		return status.Errorf(status.IO, "%v may need parity that has not been reattached yet: %v", x.file.FID, unattached)
	}
	for index, o := range x.osts {
		if !o.ready && !o.overdue && !(o.away && o.deactivated) {
			return status.Errorf(status.NoOST, "the MDT was restored, and OST%04x may have parity that %v needs: "+
				"start that OST, or run lctl deactivate -P if it is gone for good", uint32(index), x.file.FID)
		}
	}
	return nil
}

// statCopies asks the OSTs that are ready about the file's copies, and returns the mtimes of the fit ones. It fills
// fences.
func (rs *restorer) statCopies(
	w work, fences map[layout.Stripe]uint32,
) (mtimes map[layout.Stripe]time.Time, unfit unfitCopies, err error) {
	file := w.x.file
	mtimes = map[layout.Stripe]time.Time{}
	unfit.unfinished = map[layout.Stripe]time.Time{}
	reachable := slices.DeleteFunc(slices.Collect(file.Layout.Objects), func(c layout.Copy) bool {
		return !w.x.osts[c.OST].ready
	})
	for _, m := range rs.copier.newPass(passVerify, file, reachable).members {
		state, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STAT})
		if _, missing := errors.AsType[missingError](err); missing {
			continue
		}
		if err != nil {
			return nil, unfit, err
		}
		fences[m.Stripe] = state.Fence
		mtime := time.Unix(state.MtimeSec, int64(state.MtimeNsec))
		switch owner := (fid.FID{Seq: fid.Seq(state.OwnerSeq), OID: state.OwnerOid}); {
		case state.Unfinished:
			unfit.unfinished[m.Stripe] = mtime
		case !owner.IsZero() && owner != file.FID:
			unfit.foreign = append(unfit.foreign, m.Stripe)
		default:
			mtimes[m.Stripe] = mtime
		}
	}
	return mtimes, unfit, nil
}

// preferNewest makes a stripe's newest copy its primary, and older ones stale. mtimes lacks the objects that are
// missing or out of reach.
func (x situation) preferNewest(s stripe, mtimes map[layout.Stripe]time.Time, written bool) {
	best, promoted := s.primary(), false
	for _, c := range s.filter(inSync) {
		if mtimes[c.Stripe].After(mtimes[best]) {
			best = c.Stripe
		}
	}
	// A copy out of sync must be strictly newer, since a resync sets the mtime first, and older versions do not mark
	// one as unfinished. Such a copy would also lack what present writers have written.
	newest, known := mtimes[best]
	if !known {
		newest = time.Unix(x.file.Mtime.Sec, int64(x.file.Mtime.Nsec))
	}
	for _, c := range s.copies {
		if !written && mtimes[c.Stripe].After(newest) {
			best = c.Stripe
			newest = mtimes[c.Stripe]
			promoted = true
		}
	}
	for i := range s.copies {
		c := &s.copies[i]
		switch mtime, known := mtimes[c.Stripe]; {
		case promoted && c.Stripe == best:
			c.State = layout.InSync
			c.Since = x.file.Layout.Gen
		case promoted, known && mtime.Before(newest):
			c.State = layout.Stale
		}
	}
	s.component.Stripes[s.index] = best
}

// finishedCopies returns the copies that the backup calls Syncing, and that the mover has completed since.
func (rs *restorer) finishedCopies(w work) (finished []layout.Stripe, err error) {
	for c := range w.x.file.Layout.Objects {
		if c.State != layout.Syncing || !w.x.osts[c.OST].ready {
			continue
		}
		one := osp.Kept{OST: c.OST, First: c.Object.ID, Last: c.Object.ID}
		err := rs.objects.ListObjects(one, false, rs.osts.link(c.OST).do, func(listed *wirepb.ListedObject) {
			if listed.Placement.GetComplete() {
				finished = append(finished, c.Stripe)
			}
		})
		if err != nil && !errors.Is(err, osp.ErrCannotList) {
			return nil, err
		}
	}
	return finished, nil
}

// completeMove lets a finished copy take over a stripe whose copies in sync are all gone.
func (x situation) completeMove(s stripe, finished []layout.Stripe, mtimes map[layout.Stripe]time.Time) {
	at := slices.IndexFunc(s.copies, func(c layout.Copy) bool { return slices.Contains(finished, c.Stripe) })
	if at < 0 || slices.ContainsFunc(s.filter(inSync), func(c layout.Copy) bool { return !mtimes[c.Stripe].IsZero() }) {
		return
	}
	for i := range s.copies {
		s.copies[i].State = layout.Stale
	}
	s.copies[at].State = layout.InSync
	s.copies[at].Since = x.file.Layout.Gen
	s.component.Stripes[s.index] = s.copies[at].Stripe
}
