package lfs

import (
	"errors"
	"fmt"
	"path"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

func newRmfid() *cobra.Command {
	c := &cobra.Command{
		Use:   "rmfid MOUNT|FSNAME FID...",
		Short: "remove files by their FIDs",
		Long: `rmfid removes every name of each file, hard links too, as rm(1) would: the caller must be allowed to. The
file system is named by any path on its mount, or by its name if it is mounted on this machine.
Directories are left alone.`,
		Example: "  lfs rmfid /mnt/strake [0x200000401:0x5:0x0] [0x200000401:0x6:0x0]",
	}
	c.RunE = run(2, -1, func(s *session, args []string) error {
		m, err := mountNamed(args[0])
		if err != nil {
			return inPath(args, err)
		}
		defer s.count()()
		s.each(args[1:], func(text string) error {
			s.looked.Add(1)
			return m.remove(text)
		})
		return nil
	})
	return c
}

// remove removes all names of the file with a FID.
func (m *mount) remove(text string) error {
	id, paths, err := m.pathsOf(text)
	if err != nil {
		return err
	}
	var errs []error
	for _, p := range paths {
		at, ok := m.reach(p)
		if !ok {
			errs = append(errs, fmt.Errorf("%s is outside of what is mounted at %s", safe(p), safe(m.dir)))
			continue
		}
		if err := unlinkIf(at, id); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", safe(at), err))
		}
	}
	return errors.Join(errs...)
}

// unlinkIf removes a name if it still leads to the file with a FID.
func unlinkIf(name string, id fid.FID) error {
	dir, err := againInt(func() (int, error) {
		return unix.Open(path.Dir(name), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	})
	if err != nil {
		return err
	}
	defer unix.Close(dir) //nolint:errcheck // It was only looked through.
	var st unix.Stat_t
	err = again(func() error { return unix.Fstatat(dir, path.Base(name), &st, unix.AT_SYMLINK_NOFOLLOW) })
	switch {
	case err != nil:
		return err
	case st.Ino != id.Ino():
		return errGone
	case st.Mode&attr.TypeMask == attr.TypeDir:
		return unix.EISDIR
	}
	return again(func() error { return unix.Unlinkat(dir, path.Base(name), 0) })
}
