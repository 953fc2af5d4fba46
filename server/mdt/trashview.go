package mdt

import (
	"bytes"
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// trashView is the trash as one caller sees it during one request: the caller's own entries below a directory, as far as the caller may search the
// directories that they were in.
type trashView struct {
	*Trash
	by  mdd.Origin
	top fid.FID
	// o has an Env of its own, which is reset for each entry.
	o    *request
	dirs map[fid.FID]trashDir
}

// trashDir is a directory that entries were removed from.
type trashDir struct {
	// prefix is its path with a slash behind it, empty for the top.
	prefix           string
	visible, trashed bool
}

// trashItem is an entry that the caller sees.
type trashItem struct {
	record.Trashed
	path string
	// inside says that its directory is in the trash too.
	inside bool
}

const (
	// trashPathMax bounds a path, so that an entry fits a page. A deeper directory is named by its FID.
	trashPathMax = 16 << 10
	// trashPageBytes ends a page of a list, which has to fit an extended attribute as JSON; trashEntryBytes is an entry without its path.
	trashPageBytes  = 24 << 10
	trashEntryBytes = 256
	// trashDirsMax bounds the directories that a view remembers. Beyond it they are read again.
	trashDirsMax = 1 << 18
)

func (t *Trash) viewOf(by mdd.Origin, top fid.FID) *trashView {
	by.Client = 0
	return &trashView{Trash: t, by: by, top: top, o: t.h.begin(env.New(), nil, nil), dirs: map[fid.FID]trashDir{}}
}

func (v *trashView) do(ctx context.Context, q *virtual.TrashRequest) (r virtual.TrashResult, err error) {
	if err := v.h.FlushClients(ctx); err != nil { // Paths may lead through directories that a client has deferred.
		return r, err
	}
	r.Enabled = v.enabled.Load()
	switch {
	case q.Verb == virtual.TrashList:
		err = v.list(ctx, q, &r)
	case v.h.target.Recovering():
		err = status.Errorf(status.Again, "%s is in recovery: try again afterwards", v.h.o.Name)
	case q.Verb == virtual.TrashNow:
		r.Selection.UntilNs = v.h.o.Clock().UnixNano()
	case q.Verb == virtual.TrashPlan:
		err = v.plan(ctx, q, &r)
	case q.Verb == virtual.TrashRestore:
		err = cmp.Or(v.restore(ctx, q, &r), v.h.dev.WaitCommitted(ctx, v.h.dev.Last()))
	case q.Verb == virtual.TrashEmpty:
		err = cmp.Or(v.empty(ctx, q, &r), v.h.dev.WaitCommitted(ctx, v.h.dev.Last()))
	default:
		err = status.Errorf(status.NotSupport, "mdt: verb %d of the trash", q.Verb)
	}
	return r, err
}

func (v *trashView) owns(uid uint32) bool { return v.by.Cred.Root() || v.by.Cred.UID == uid }

// dir finds where a directory is, or was. depth is 0 for the caller.
func (v *trashView) dir(f fid.FID, depth int) (trashDir, error) {
	d, known := v.dirs[f]
	if known {
		return d, nil
	}
	var n record.Inode
	err := v.o.op.Txn.Get(f, &n)
	at, placed := n.Parent()
	if d.trashed = err == nil && n.InTrash(); d.trashed {
		at, placed = n.Trashed().At, true
	}
	switch {
	case err != nil && !mdd.IsGone(err) && !mdd.IsDamaged(err):
		return d, err
	case err == nil && record.MaySearch(v.by.Cred, &n) != nil:
	case f == v.top || f == rootFID:
		d.visible = f == v.top
	case err != nil || !placed || depth > trashPathMax: // Nobody can tell whether it was inside a fileset.
		d.prefix, d.visible = f.String()+"/", v.top == rootFID
	default:
		above, err := v.dir(at.Dir, depth+1)
		if err != nil {
			return d, err
		}
		if d.prefix, d.visible = above.prefix+string(at.Name)+"/", above.visible; len(d.prefix) > trashPathMax {
			d.prefix = f.String() + "/"
		}
	}
	d.trashed = d.trashed && v.owns(n.UID)
	if len(v.dirs) == trashDirsMax {
		clear(v.dirs)
	}
	v.dirs[f] = d
	return d, nil
}

// trashPath is a path of a request in the form that entries have.
func trashPath(p []byte) string { return path.Clean("/" + string(p))[1:] }

// each calls fn for the entries at or below the path of q and within its times, oldest first from the key from on, until it returns false.
func (v *trashView) each(ctx context.Context, q *virtual.TrashRequest, from []byte, fn func(*trashItem) (bool, error)) error {
	if len(from) == 0 {
		from = record.AppendTrashTime(nil, max(q.SinceNs, 0))
	}
	want := trashPath(q.Path)
	return v.h.ns.EachTrashed(ctx, from, func(e *record.Trashed) (bool, error) {
		if late := q.UntilNs != 0 && e.RemovedNs > q.UntilNs; late || !v.owns(e.UID) {
			return !late, nil
		}
		v.o.op.Env.Reset()
		d, err := v.dir(e.At.Dir, 0)
		at := d.prefix + string(e.At.Name)
		if rest, ok := strings.CutPrefix(at, want); err != nil || !d.visible || !ok || want != "" && rest != "" && rest[0] != '/' {
			return true, err
		}
		it := &trashItem{*e, at, d.trashed}
		if e.By.Removal == 0 && v.looksTemporary(e) {
			it.By.Temporary = true
		}
		return fn(it)
	})
}

// describe reads the inode of an item; false if it is not there for the caller to restore.
func (v *trashView) describe(it *trashItem) (virtual.TrashEntry, bool) {
	n := &v.o.other
	if v.o.op.Txn.Get(it.FID, n) != nil || !mdd.Restorable(&it.Trashed, n) || !v.owns(n.UID) {
		return virtual.TrashEntry{}, false
	}
	return virtual.TrashEntry{Path: []byte(it.path), RemovedNs: it.RemovedNs, FID: it.FID.String(), Mode: n.Mode, UID: n.UID, GID: n.GID, Size: n.Size,
		Link: it.Link, By: it.By}, true
}

func (v *trashView) keyOf(it *trashItem) []byte {
	key, _ := it.Encode(v.o.op.Env)
	return bytes.Clone(key)
}

func (v *trashView) list(ctx context.Context, q *virtual.TrashRequest, r *virtual.TrashResult) error {
	size, want := 0, trashPath(q.Path)
	return v.each(ctx, q, q.Cursor, func(it *trashItem) (bool, error) {
		if size >= trashPageBytes {
			r.Cursor = v.keyOf(it)
		} else if q.Tops && it.inside && it.path != want {
			return true, nil
		} else if e, ok := v.describe(it); ok {
			r.Entries, size = append(r.Entries, e), size+trashEntryBytes+len(e.Path)
		}
		return r.Cursor == nil, nil
	})
}

// newest lists the last count entries before the cursor. The table can only be read forwards, so it looks further and further back.
func (v *trashView) newest(ctx context.Context, q *virtual.TrashRequest, count int) (r virtual.TrashResult, err error) {
	r.Enabled = v.enabled.Load()
	var last []*trashItem
	since, want := v.h.o.Clock().UnixNano(), trashPath(q.Path)
	for back := int64(time.Minute); len(last) <= count && since > max(q.SinceNs, 0); back = min(back, 1<<58) * 16 {
		last, since = nil, max(since-back, q.SinceNs, 0)
		err = v.each(ctx, q, record.AppendTrashTime(nil, since), func(it *trashItem) (bool, error) {
			more := len(q.Cursor) == 0 || bytes.Compare(v.keyOf(it), q.Cursor) < 0
			if more && (!q.Tops || !it.inside || it.path == want) {
				last = append(last[max(len(last)-count, 0):], it)
			}
			return more, nil
		})
		if err != nil {
			return r, err
		}
	}
	if len(last) > count {
		last, r.Cursor = last[1:], v.keyOf(last[1])
	}
	for _, it := range slices.Backward(last) {
		if e, ok := v.describe(it); ok {
			r.Entries = append(r.Entries, e)
		}
	}
	return r, nil
}

func (v *trashView) empty(ctx context.Context, q *virtual.TrashRequest, r *virtual.TrashResult) error {
	purge := func(it *trashItem) (bool, error) {
		done, err := v.purge(ctx, v.o, &it.Trashed, true)
		if done {
			r.Done++
		}
		return true, err
	}
	if q.RemovedNs == 0 {
		return v.each(ctx, q, nil, purge)
	}
	tree, err := v.collect(ctx, q)
	if err != nil || tree.root == nil {
		return err
	}
	for _, it := range slices.Backward(tree.members()) {
		if _, err := purge(it); err != nil {
			return err
		}
	}
	return nil
}

// PathOf returns the path that an inode in the trash was removed from; false for any other inode.
func (t *Trash) PathOf(f fid.FID) (string, bool) {
	v := t.viewOf(mdd.Origin{Cred: &attr.Cred{}}, rootFID)
	var n record.Inode
	if v.o.op.Txn.Get(f, &n) != nil || !n.InTrash() {
		return "", false
	}
	at := n.Trashed().At
	d, err := v.dir(at.Dir, 0)
	return "/" + d.prefix + string(at.Name), err == nil
}
