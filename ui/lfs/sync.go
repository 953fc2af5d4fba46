package lfs

import (
	"errors"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

func newSync() *cobra.Command {
	c := &cobra.Command{
		Use:   "sync PATH...",
		Short: "put all that a mount has written on the servers' disks",
		Long: `sync does for the mount of each path what sync -f does for a local file system: when it returns, all names and data that
were written through that mount are on disk. Most kernels do not pass sync(2) and syncfs(2) on to a FUSE mount.`,
		Example: "  tar -xf data.tar -C /mnt/strake && lfs sync /mnt/strake",
	}
	c.RunE = run(1, -1, func(s *session, args []string) error {
		s.each(args, syncMount)
		return nil
	})
	return c
}

// syncMount has the kernel write mapped pages back, and then the client all else.
func syncMount(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Syncfs(int(f.Fd())), f.Close()); err != nil {
		return err
	}
	return getJSON(path, virtual.Sync, new(bool))
}
