package fsck

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// readTrash reads the table of the trash, which a running target may be too old to have. An entry without its inode is no problem: nobody is
// shown it, and it ages out.
func (c *Checker) readTrash(ctx context.Context) error {
	if err := c.o.Records.Scan(ctx, c.o.Tables.Trash, nil, c.trashEntry); err != nil && status.Of(err) != status.NotExist {
		return fmt.Errorf("mdt: check: trash: %w", err)
	}
	err := c.o.Records.Scan(ctx, c.o.Tables.Snapshots, history.KeeperKey(nil, fid.FID{}), c.keeperEntry)
	if err != nil && status.Of(err) != status.NotExist {
		return fmt.Errorf("mdt: check: keepers: %w", err)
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

// keeperEntry notes that a keeper is listed. An entry without its inode goes with the next sweep.
func (c *Checker) keeperEntry(k, _ []byte) bool {
	f, listed := history.KeeperOf(k)
	if i := c.find(f); listed && i >= 0 {
		c.nodes.at(i).flags |= nodeListed
	}
	return listed
}
