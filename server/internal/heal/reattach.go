package heal

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

// placer is an Objects whose objects can store placements.
type placer interface {
	Place(ctx context.Context, l *layout.Layout, owner fid.FID, to *attr.Attr)
}

var _ placer = (*osp.Set)(nil)

// placeWait bounds how long two files stay locked for the placements of one.
const placeWait = 5 * time.Second

// Place tells the objects that a swap is about to pass from one file to another which of its bytes they hold.
func (g *Files) Place(ctx context.Context, from, to *record.Inode) {
	var l layout.Layout
	pool, ok := g.o.Objects.(placer)
	if !ok || to.Nlink == 0 || from.DecodeLayout(&l) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, placeWait)
	defer cancel()
	file := to.Attr
	file.Ctime = attr.TimeOf(g.ops.Clock()) // As the swap sets it.
	pool.Place(ctx, &l, from.FID, &file)
}

// Reattach is Change for an edit that gives a file objects from the kept ranges. written says that they have changed
// since the MDT's state, so that a file with a DoM component is spliced.
func (g *Files) Reattach(ctx context.Context, f fid.FID, written bool, edit func(*File) error) error {
	_, err := g.Change(ctx, f, func(file *File) error {
		file.reattaching = true
		if err := edit(file); err != nil {
			return err
		}
		// Before the layout is published, so that no crash leaves a spliced file unlisted.
		return g.o.Reattached(f, &file.Layout, written)
	})
	if err != nil {
		return err
	}
	return g.Doubt(ctx, f)
}
