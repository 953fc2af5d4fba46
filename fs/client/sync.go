package client

import (
	"context"
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// syncAll makes all that this mount has done until now durable, on every target. As syncfs(2) does, it fails once when closed files have lost data since
// it was called last, or the mount was evicted; an open file's loss is told to its next call.
func (c *Client) syncAll(ctx context.Context) error {
	for _, file := range c.inodes.files() {
		if err := file.AwaitMerged(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(c.heads.Flush(ctx), c.data.SyncAll(ctx), c.mdc.DrainReports(ctx), c.mdc.Sync(ctx, fid.Root, true)); err != nil {
		return err
	}
	if losses := int64(c.lost.Load()) + int64(c.life.Load()); c.syncedLosses.Swap(losses) < losses {
		return status.Errorf(status.IO, "client: this mount has lost data since it was synced last; its log says which")
	}
	return nil
}
