package trash

import (
	"context"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// tree is the entries at or below one path.
type tree struct {
	path string
	// root is the chosen entry of the path itself. Without one, loose are the entries whose directories are not in the
	// trash.
	root  *item
	loose []*item
	// below is the other entries by directory. All lists have the newest first.
	below map[fid.FID][]*item
	// deadLinks stand for the hard links whose file is no longer there to restore.
	deadLinks []record.PurgeMark
}

// members lists the chosen entries, each directory before its contents. Other generations of the path are not among
// them.
func (t *tree) members() []*item {
	list := slices.Clone(t.loose)
	if t.root != nil {
		list = []*item{t.root}
	}
	for i := 0; i < len(list); i++ {
		list = append(list, t.below[list[i].FID]...)
	}
	return list
}

// collect reads the entries that a command may mean. The root is the one that it names by its time, or else the newest.
func (v *view) collect(ctx context.Context, q *virtual.TrashRequest) (*tree, error) {
	want := cleanPath(q.Path)
	t := &tree{path: want, below: map[fid.FID][]*item{}}
	err := v.each(ctx, q, nil, func(it *item) (bool, error) {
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
