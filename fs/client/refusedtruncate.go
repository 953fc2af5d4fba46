package client

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

func lacksRoom(err error) bool {
	kind := status.Of(err)
	return kind == status.NoSpace || kind == status.Quota
}

// restoreMtime has the MDT take back the mtime of a truncate, if that has failed for lack of room or quota. e is the MDT's reply to the
// truncate. If the MDT cannot, the file keeps the later mtime, which hides no change.
func (c *Client) restoreMtime(ctx context.Context, who *mdc.Caller, in *inode, e *mdc.Entry, failure error) {
	if !lacksRoom(failure) {
		return
	}
	c.mdts.Unpin(e) // The setattr recalls that lock.
	objects, err := in.data().Glimpse(ctx)
	if err != nil {
		return
	}
	set := Setting{Valid: attr.ValidFormerMtime, Attr: attr.Attr{Mtime: objects.Mtime}}
	_ = c.Setattr(ctx, who, in.fid, &set, new(attr.Attr))
}
