package server

import (
	"context"
	"errors"
	"log/slog"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/store/boltdev"
)

// offerCompaction offers the job that compacts a target's database.
func offerCompaction(scope jobScope, target string, dev *boltdev.Device, log *slog.Logger) {
	compact := func(ctx context.Context, _ admin.Command, report func(admin.Progress)) error {
		c, err := dev.Compact(ctx, func(copied int64) { report(admin.Progress{WrittenBytes: copied}) })
		if errors.Is(err, boltdev.ErrBackupRuns) {
			return status.Errorf(status.Busy, "a backup of %s is under way: try again when it is done", target)
		}
		if err != nil {
			return err
		}
		report(admin.Progress{
			WrittenBytes: c.AfterBytes,
			Compacted:    admin.Compacted{BeforeBytes: c.BeforeBytes, Pause: c.Pause},
		})
		log.Info(target+": database compacted", "bytes_before", c.BeforeBytes, "bytes", c.AfterBytes, "pause", c.Pause.String())
		return nil
	}
	scope.offer(admin.Job{Kind: admin.CompactJob, Target: target}, compact)
}
