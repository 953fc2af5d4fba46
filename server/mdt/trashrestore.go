package mdt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
)

// trashTree is the entries at or below one path.
type trashTree struct {
	path string
	// root is the chosen entry of the path itself. Without one, loose are the entries whose directories are not in the trash.
	root  *trashItem
	loose []*trashItem
	// below is the other entries by directory. All lists have the newest first.
	below map[fid.FID][]*trashItem
	// deadLinks stand for the hard links whose file is no longer there to restore.
	deadLinks []record.PurgeMark
}

// members lists the chosen entries, each directory before its contents. Other generations of the path are not among them.
func (t *trashTree) members() []*trashItem {
	list := slices.Clone(t.loose)
	if t.root != nil {
		list = []*trashItem{t.root}
	}
	for i := 0; i < len(list); i++ {
		list = append(list, t.below[list[i].FID]...)
	}
	return list
}

// collect reads the entries that a request may mean. The root is the one that it names by its time, or else the newest.
func (v *trashView) collect(ctx context.Context, q *virtual.TrashRequest) (*trashTree, error) {
	want := trashPath(q.Path)
	t := &trashTree{path: want, below: map[fid.FID][]*trashItem{}}
	err := v.each(ctx, q, nil, func(it *trashItem) (bool, error) {
		if it.Link {
			if _, ok := v.describe(it); !ok {
				t.deadLinks = append(t.deadLinks, it.Mark())
				return true, nil
			}
		}
		switch {
		case it.path != want && it.inside:
			t.below[it.At.Dir] = append(t.below[it.At.Dir], it)
		case it.path != want:
			t.loose = append(t.loose, it)
		case q.RemovedNs == 0 || q.RemovedNs == it.RemovedNs:
			t.root = it
		}
		return true, nil
	})
	slices.Reverse(t.loose)
	for _, list := range t.below {
		slices.Reverse(list)
	}
	return t, err
}

// restore carries a plan out. If the plan's root has left the trash, an earlier attempt has restored it, and its contents follow.
func (v *trashView) restore(ctx context.Context, q *virtual.TrashRequest, r *virtual.TrashResult) error {
	t, err := v.collect(ctx, q)
	if err == nil && t.root == nil && len(q.To) > 0 {
		t, err = v.collect(ctx, &virtual.TrashRequest{Path: q.To, TrashSelection: q.TrashSelection})
	}
	if err != nil {
		return err
	}
	if q.RemovedNs == 0 {
		t.root = nil
	}
	if r.Incomplete, err = v.incomplete(ctx, t, q.TrashSelection); err != nil { // What is purged from now on counts as Failed.
		return err
	}
	queue := t.loose
	if t.root != nil {
		to, err := v.destination(ctx, t.root, trashPath(q.To), r)
		if err == nil {
			err = v.restoreOne(ctx, &t.root.Trashed, to, r)
		}
		if err != nil {
			return err
		}
		queue = t.below[t.root.FID]
	}
	for ; len(queue) > 0; queue = queue[1:] {
		it := queue[0]
		if !v.selects(q.TrashSelection, it) {
			continue
		}
		switch err := v.restoreOne(ctx, &it.Trashed, it.At, r); {
		case err == nil:
			queue = append(queue, t.below[it.FID]...)
		case errors.Is(err, errNameTaken):
			r.Taken++
		case ctx.Err() != nil || v.h.life.Err() != nil || v.h.dev.Err() != nil:
			return err
		default:
			r.Failed++
			r.Problem = cmp.Or(r.Problem, fmt.Sprintf("%.256q: %v", it.path, err))
		}
	}
	return nil
}

var (
	errNameTaken = status.Errorf(status.Exist, "the name is in use: move that away, or restore to another name (lfs trash restore --to)")
	errNoPlace   = status.Errorf(status.NotExist, "its directory is gone: restore to another place (lfs trash restore --to)")
	errPurged    = status.Errorf(status.NotExist, "it has left the trash meanwhile")
)

// destination is the name that an item is to get: the path to, or the one that it had.
func (v *trashView) destination(ctx context.Context, it *trashItem, to string, r *virtual.TrashResult) (record.Link, error) {
	if to == "" {
		dir, err := v.revive(ctx, it.At.Dir, r)
		return record.Link{Dir: dir, Name: it.At.Name}, err
	}
	at := record.Link{Dir: v.top}
	for name := range bytes.SplitSeq([]byte(to), []byte("/")) {
		if at.Name != nil {
			d, _, err := v.o.op.Txn.Lookup(at.Dir, at.Name)
			if err != nil {
				return at, fmt.Errorf("the directory %q of the destination: %w", at.Name, err)
			}
			at.Dir = d.Child
		}
		at.Name = name
		if err := cmp.Or(v.o.op.Txn.GetDir(v.by.Cred, at.Dir, &v.o.folder), wire.Name(name)); err != nil {
			return at, fmt.Errorf("the destination: %w", err)
		}
	}
	return at, nil
}

// revive returns the directory that takes what was removed from dir: dir itself, restored without its contents if need be, or the directory that has
// its name by now.
func (v *trashView) revive(ctx context.Context, dir fid.FID, r *virtual.TrashResult) (fid.FID, error) {
	var way []record.Trashed
	for n := &v.o.folder; v.o.op.Txn.Get(dir, n) == nil && n.InTrash() && len(way) < trashPathMax; {
		e := n.Trashed()
		e.At.Name = bytes.Clone(e.At.Name)
		way, dir = append(way, e), e.At.Dir
	}
	for _, e := range slices.Backward(way) {
		err := v.restoreOne(ctx, &e, record.Link{Dir: dir, Name: e.At.Name}, r)
		if err == nil {
			dir = e.FID
			continue
		}
		d, _, missing := v.o.op.Txn.Lookup(dir, e.At.Name)
		if missing != nil || !d.IsDir() || v.o.op.Txn.GetDir(v.by.Cred, dir, &v.o.folder) != nil {
			return dir, fmt.Errorf("the directory %q above it: %w", e.At.Name, err)
		}
		dir = d.Child
	}
	return dir, nil
}

// restoreOne gives the inode of an entry the name to, and counts it in r.
func (v *trashView) restoreOne(ctx context.Context, e *record.Trashed, to record.Link, r *virtual.TrashResult) error {
	o := v.o
	o.op.Env.Reset()
	v.h.begin(o.op.Env, nil, nil)
	// A name takes no more room than its entry of the trash.
	if err := cmp.Or(ctx.Err(), v.h.delegations.release(ctx, to.Dir), o.op.Admit(ctx, mdop.Reserve)); err != nil {
		return err
	}
	defer o.op.End()
	v.by.Now = o.op.By.Now
	o.op.By = v.by
	link := mdop.Link{FID: e.FID, Parent: to.Dir, Name: to.Name, Trashed: e}
	switch err := o.op.PrepareLink(v.h.life, &link); {
	case errors.Is(err, mdop.ErrDirGone):
		return errNoPlace
	case errors.Is(err, mdop.ErrNotInTrash):
		return errPurged
	case errors.Is(err, status.Exist):
		return errNameTaken
	case err != nil:
		return err
	}
	if err := o.op.ApplyLink(&link); err != nil {
		return err
	}
	if _, err := o.op.Publish(); err != nil {
		return err
	}
	r.Done++
	v.restored.Inc()
	return nil
}
