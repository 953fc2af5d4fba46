package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file decides between copies that count as in sync, pass their checksums, and differ all the same.

var errUndecided = errors.New("its mirrors differ, and nothing tells which is right: compare them with " +
	"lfs mirror read, and name the wrong one in lfs mirror resync --only")

// outdatedAmong returns the copies that are to be overwritten: the older ones; else those that lack the size which
// the MDT expects, if it knows one; else those of the named mirrors. With names, no other mirror is returned.
func outdatedAmong(copies []statedCopy, size uint64, sizeKnown bool, named []uint32) ([]statedCopy, error) {
	var newest attr.Time
	for _, c := range copies {
		newest = newest.Later(c.mtime)
	}
	unnamed := func(c statedCopy) bool { return !slices.Contains(named, uint32(c.Mirror)) }
	for _, current := range []func(statedCopy) bool{
		func(c statedCopy) bool { return c.mtime == newest },
		func(c statedCopy) bool { return sizeKnown && c.size == size },
		unnamed,
	} {
		outdated := slices.DeleteFunc(slices.Clone(copies), current)
		if len(outdated) == 0 || len(outdated) == len(copies) {
			continue
		}
		if i := slices.IndexFunc(outdated, unnamed); i >= 0 && len(named) > 0 {
			return nil, fmt.Errorf("it is mirror %d that is out of date: run lfs mirror resync without --only",
				outdated[i].Mirror)
		}
		return outdated, nil
	}
	return nil, errUndecided
}

// reconcile makes the outdated copies of a stripe stale, so that they are resynchronised. It then returns errChanged.
func (mr *mirrorer) reconcile(ctx context.Context, file *heal.File, s stripe, named []uint32) error {
	sources := mr.osts.view.Load().sources(s)
	copies, err := mr.copier.statAll(file, sources)
	if err != nil {
		return err
	}
	if file.Writers { // Their writes reach the copies one after the other, so the mtimes prove nothing.
		for i := range copies {
			copies[i].mtime = attr.Time{}
		}
	}
	outdated, err := outdatedAmong(copies, s.component.ObjectSize(s.index, file.Size), file.SizeValid, named)
	if err != nil {
		return err
	}
	_, err = mr.files.Change(ctx, file.FID, func(now *heal.File) error {
		if !sameData(file, now) {
			return errChanged
		}
		for _, c := range outdated {
			_, listed := now.Layout.FindCopy(c.Stripe)
			listed.State = layout.Stale
		}
		return nil
	})
	return cmp.Or(err, errChanged)
}

// sameData reports whether a file has kept its copies, and has had no new writer, between two looks.
func sameData(was, now *heal.File) bool {
	hasNewWriter := now.Token.Writer != was.Token.Writer || (now.Writers && !was.Writers)
	wasModified := now.Mtime != was.Mtime && !was.Writers
	if hasNewWriter || wasModified {
		return false
	}
	return slices.Equal(slices.Collect(was.Layout.Objects), slices.Collect(now.Layout.Objects))
}

// reconcileSizes reconciles the first stripe of a file in sync whose copies differ in size.
func (mr *mirrorer) reconcileSizes(ctx context.Context, w work) error {
	for s := range stripesOf(&w.x.file.Layout) {
		copies, err := mr.copier.statAll(w.x.file, w.x.sources(s))
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(copies, func(c statedCopy) bool { return c.size != copies[0].size }) {
			continue
		}
		if err := mr.reconcile(ctx, w.x.file, s, nil); !errors.Is(err, errUndecided) {
			return err
		}
	}
	return nil
}
