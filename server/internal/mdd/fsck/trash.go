package fsck

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// readTrash reads the table of the trash, which a running target may be too old to have. An entry without its inode is no problem: nobody is
// shown it, and it ages out.
func (c *Checker) readTrash(ctx context.Context) error {
	if err := c.o.Records.Scan(ctx, c.o.Tables.Trash, nil, c.trashEntry); err != nil && status.Of(err) != status.NotExist {
		return fmt.Errorf("mdt: check: trash: %w", err)
	}
	return nil
}

func (c *Checker) trashEntry(k, v []byte) bool {
	if _, ok := record.DecodePurgeMark(k, v); ok {
		return true
	}
	if e, err := record.DecodeTrashed(k, v); err != nil {
		c.bad(c.o.Tables.Trash, k, fid.FID{}, err)
	} else if i := c.find(e.FID); i >= 0 && !e.Link {
		c.nodes.at(i).flags |= nodeListed
	}
	return true
}
