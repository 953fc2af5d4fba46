package cli

import (
	"context"
	"os"
	"syscall"

	"github.com/strakefs/strake/internal/mountpoint"
	"github.com/strakefs/strake/server/config"
)

// guarder is a Node that can leave its mount points blocked.
type guarder interface {
	Stop(ctx context.Context, guard mountpoint.Guard) error
}

// guardAfter says what a stop leaves at the mount points. sig is nil if the node has ended by itself.
func guardAfter(cfg config.Config, sig os.Signal) mountpoint.Guard {
	switch {
	case cfg.MountGuard == config.MountGuardOn:
		return mountpoint.GuardAlways
	case cfg.MountGuard == config.MountGuardOff:
		return mountpoint.GuardNever
	case sig == syscall.SIGINT: // Ctrl-C is a person's way to unmount, and no supervisor's way to restart.
		return mountpoint.GuardNever
	case sig != nil:
		// Scripts rely on SIGTERM to unmount an idle client: they go on to remove its directory, or to wait for the next mount there.
		return mountpoint.GuardIfBusy
	}
	return mountpoint.GuardAlways
}

// blockMountPoints blocks the mount points for the time of a start, and beyond it if that fails.
func blockMountPoints(cfg config.Config) error {
	if cfg.MountGuard != config.MountGuardOn {
		return nil
	}
	for _, m := range cfg.Mounts {
		if err := checkMountPoint(m.Dir); err != nil {
			return err
		}
		if err := mountpoint.Block(m.Dir); err != nil {
			return err
		}
	}
	return nil
}
