package heal

import (
	"context"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// CutsAllObjects reports whether a truncate to size leaves no byte on any object of l.
func CutsAllObjects(l *layout.Layout, size uint64) bool {
	stays := func(c layout.Component) bool { return len(c.Stripes) > 0 && c.Extent.Start < size }
	return !slices.ContainsFunc(l.Components, stays)
}

// Retire takes all objects from a file that is being truncated to size. If a snapshot needs them they go to a new keeper, so that none of
// their blocks is read or copied. It is a Change, and fails with mdd.ErrRetained unless CutsAllObjects holds.
func (g *Files) Retire(ctx context.Context, f fid.FID, size uint64) error {
	keeper, err := g.o.NewFID()
	if err != nil {
		return err
	}
	_, err = g.change(ctx, f, nil, func(t *mdd.Txn, n *record.Inode, file *File) error {
		l := &file.Layout
		if !CutsAllObjects(l, size) {
			return mdd.ErrRetained
		}
		if !l.HasObjects() {
			return ErrUnchanged
		}
		t.Retention.Retire(n, keeper)
		file.Spared = objectsNotIn(l)
		file.Cut = true
		for i := range l.Components {
			if c := &l.Components[i]; len(c.Stripes) > 0 {
				c.Release()
			}
		}
		return nil
	})
	return err
}
