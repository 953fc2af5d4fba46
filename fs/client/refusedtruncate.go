package client

import (
	"context"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/mdc"
)

// truncateOrRestore is truncateAnnounced, and gives the file its mtime back after a refusal.
func (c *Client) truncateOrRestore(ctx context.Context, who *mdc.Caller, in *inode, e *mdc.Entry, size uint64) error {
	began := now()
	err := c.truncateAnnounced(ctx, in, e, size)
	if err == nil {
		return nil
	}
	if in.data().WasRefused(began, err) {
		c.restoreMtime(ctx, who, in, e)
	}
	c.dropKernelAttr(in.fid) // The MDT has changed ctime and maybe the mode, and an error brings the kernel no attributes.
	return err
}

// restoreMtime has the MDT take back the mtime of a truncate that was refused. e is the MDT's reply to the truncate.
// If the MDT cannot, the file keeps the later mtime, which hides no change.
func (c *Client) restoreMtime(ctx context.Context, who *mdc.Caller, in *inode, e *mdc.Entry) {
	c.mdts.Unpin(e)    // The setattr recalls that lock.
	in.data().Unsure() // The reply to O_TRUNC has told this mount that the size is 0.
	objects, err := in.data().Glimpse(ctx)
	if err != nil {
		return
	}
	set := Setting{Valid: attr.ValidFormerMtime, Attr: attr.Attr{Mtime: objects.Mtime}}
	_ = c.Setattr(ctx, who, in.fid, &set, new(attr.Attr))
}
