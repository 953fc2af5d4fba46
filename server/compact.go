package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store/boltdev"
)

// registerCompact enters the parameter that compacts a target's database.
func (n *Node) registerCompact(l *life, target string, dev *boltdev.Device) {
	compact := func(ctx context.Context, say func(string)) error {
		began := time.Now()
		c, err := dev.Compact(ctx, func(copied int64) { say(fmt.Sprintf("bytes: %d", copied)) })
		if errors.Is(err, boltdev.ErrBackupRuns) {
			return status.Errorf(status.Busy, "a backup of %s is under way: try again when it is done", target)
		}
		if err != nil {
			return err
		}
		say(fmt.Sprintf("bytes: %d\nbytes_before: %d\nseconds: %.1f\npause_ms: %d", c.AfterBytes, c.BeforeBytes, time.Since(began).Seconds(), c.Pause.Milliseconds()))
		n.log.Info(target+": database compacted", "bytes_before", c.BeforeBytes, "bytes", c.AfterBytes, "pause", c.Pause.String())
		return nil
	}
	n.registerTask(l, "osd-strake."+target+".compact", "The last compaction of the database. Set to start it makes one, set to cancel it ends the one that runs.",
		func(order string) (work, error) {
			if order != "start" {
				return nil, status.Errorf(status.Invalid, "compact is set to start or %s, not to %q", wordCancel, order)
			}
			return compact, nil
		})
}
