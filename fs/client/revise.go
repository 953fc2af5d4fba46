package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

// Replayed tells of files that were changed last, or whose changes were said again, on an OST that was started again. It may count their blocks anew (those of its own
// file system's tables come and go with a flush), while the MDT has what was reported at their last close. The MDT is told, so that stat(2)
// goes on showing what the owner is charged. It does not wait.
func (c *Client) Replayed(files []fid.FID) {
	c.retire.aside(func() {
		if c.mdts.DrainReports(c.ctx) != nil { // What was reported before is of before.
			return
		}
		for _, f := range files {
			if err := c.revise(c.ctx, f); err != nil && c.ctx.Err() == nil {
				c.log.Warn("the MDT may show another space than the file takes", "fid", f, "err", err)
			}
		}
	})
}

// revise asks the OSTs for a file, and tells the MDT if it is wrong: it believes the OSTs from then on, until
// the file is written again. Of a file that is being written it is told in any case: a writer that changes no object reports the blocks that it
// found at its open.
func (c *Client) revise(ctx context.Context, f fid.FID) error {
	e := c.entry()
	defer c.putEntry(e)
	err := c.mdts.Of(f).MDC.Getattr(ctx, &mdc.Caller{}, f, e)
	if errors.Is(err, status.Stale) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("client: %w", err)
	}
	file, err := c.openData(e)
	if err != nil {
		return err
	}
	defer file.Close()
	s, err := file.Glimpse(ctx)
	if err != nil {
		return fmt.Errorf("client: size of %v: %w", f, err)
	}
	if e.Attr.SizeValid && s.Size == e.Attr.Size && s.Written+file.HeadBlocks() == e.Attr.Blocks {
		return nil
	}
	r := mdc.Report{FID: f, Blocks: s.Written, BlocksAt: s.BlocksAt, SetattrGen: e.Attr.SetattrGen}
	if e.Attr.SizeValid && s.Size != e.Attr.Size {
		r.Valid, r.Size = attr.ValidSize, s.Size
	}
	if err := c.mdts.Of(f).MDC.Report(ctx, &r); err != nil {
		return fmt.Errorf("client: report of %v: %w", f, err)
	}
	c.unbelieve(f) // The kernel may have been told meanwhile.
	return nil
}
