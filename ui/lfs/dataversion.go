package lfs

import (
	"errors"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

func newDataVersion() *cobra.Command {
	var now, read, write bool
	c := &cobra.Command{
		Use:   "data_version [-n | -r | -w] FILE...",
		Short: "show a number that changes with each change of a file's data",
		Long: `data_version shows the data version of files: as long as it is the same, nobody has changed a byte or the size.
Two versions of one file can be compared, and nothing else said of them. What clients have written and not sent yet is
written back first.`,
		Example: "  before=$(lfs data_version big); cp big copy; [ $before = $(lfs data_version big) ] || echo changed meanwhile",
	}
	c.Flags().BoolVarP(&now, "nosync", "n", false, "of what the OSTs have, without writing anything back")
	c.Flags().BoolVarP(&read, "read-lock", "r", false, "write back what clients have written: the default")
	c.Flags().BoolVarP(&write, "write-lock", "w", false, "the same, and no client has anything of the file cached afterwards")
	c.MarkFlagsMutuallyExclusive("nosync", "read-lock", "write-lock")
	refuseFlags(c, []refusal{{"set-hsm", "s", false, "archives come with a later version"}})
	c.RunE = run(1, -1, func(s *session, args []string) error {
		name := virtual.Version
		if now {
			name = virtual.VersionNow
		} else if write {
			name = virtual.VersionAlone
		}
		s.printEach(args, func(p string) (string, error) { return dataVersion(p, name) })
		return nil
	})
	return c
}

// dataVersion reads a file's data version. What the kernel has of it in memory, mappings' changes too, is written back before.
func dataVersion(path, name string) (string, error) {
	err := regular(path)
	if err == nil && name != virtual.VersionNow {
		err = writeBack(path)
	}
	if err != nil {
		return "", err
	}
	b, err := get(path, name)
	return string(b), err
}

// regular refuses a path that leads to no regular file. A symbolic link is not followed.
func regular(path string) error {
	var e found
	err := e.stat(path)
	if err == nil && !e.IsFile() {
		return errors.New("is not a regular file: only these have data")
	}
	return err
}

// writeBack does fsync(2).
func writeBack(path string) error {
	fd, err := againInt(func() (int, error) {
		return unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	})
	if err != nil {
		return err
	}
	err = again(func() error { return unix.Fsync(fd) })
	return errors.Join(err, unix.Close(fd))
}
