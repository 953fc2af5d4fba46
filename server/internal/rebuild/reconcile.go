package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file decides between copies that count as in sync, pass their checksums, and differ all the same.

// objectState is what an OST has of an object.
type objectState struct {
	missing bool
	size    uint64
	blocks  uint64
	// mtime is that of the last write or truncate, and only moves forward.
	mtime attr.Time
	fence uint32
	// unfinished says that the mover has begun to fill the object, and has not ended.
	unfinished bool
}

// stat asks for the state of a copy. Precondition: its OST is or was in a view.
func (h *Healer) stat(file *heal.File, c layout.Copy) (objectState, error) {
	m := h.newPass(passVerify, file, []layout.Copy{c}).members[0]
	r, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_STAT})
	if _, missing := errors.AsType[missingError](err); missing {
		return objectState{missing: true}, nil
	} else if err != nil {
		return objectState{}, err
	}
	mtime := attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}
	return objectState{size: r.Size, blocks: r.Blocks, mtime: mtime, fence: r.Fence, unfinished: r.Unfinished}, nil
}

// statedCopy is a copy and the state of its object.
type statedCopy struct {
	layout.Copy
	objectState
}

// statAll returns those of some copies that have their objects.
func (h *Healer) statAll(file *heal.File, copies []layout.Copy) (present []statedCopy, err error) {
	for _, c := range copies {
		state, err := h.stat(file, c)
		if err != nil {
			return nil, err
		}
		if !state.missing {
			present = append(present, statedCopy{c, state})
		}
	}
	return present, nil
}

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
			return nil, fmt.Errorf("it is mirror %d that is out of date: run lfs mirror resync without --only", outdated[i].Mirror)
		}
		return outdated, nil
	}
	return nil, errUndecided
}

// reconcile makes the outdated copies of a stripe stale, so that they are resynchronised. It then returns errChanged.
func (h *Healer) reconcile(ctx context.Context, file *heal.File, s stripe, named []uint32) error {
	sources := h.view.Load().sources(s)
	copies, err := h.statAll(file, sources)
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
	_, err = h.o.Files.Change(ctx, file.FID, func(now *heal.File) error {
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
	if now.Token.Writer != was.Token.Writer || (now.Writers && !was.Writers) || (now.Mtime != was.Mtime && !was.Writers) {
		return false
	}
	return slices.Equal(slices.Collect(was.Layout.Objects), slices.Collect(now.Layout.Objects))
}

// reconcileSizes reconciles the first stripe of a settled file whose copies differ in size.
func (w work) reconcileSizes(ctx context.Context) error {
	for s := range stripesOf(&w.x.file.Layout) {
		copies, err := w.statAll(w.x.file, w.x.sources(s))
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(copies, func(c statedCopy) bool { return c.size != copies[0].size }) {
			continue
		}
		if err := w.reconcile(ctx, w.x.file, s, nil); !errors.Is(err, errUndecided) {
			return err
		}
	}
	return nil
}
