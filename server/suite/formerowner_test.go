package suite

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestFormerOwnerHasNoRights: the kernel still has the old owner cached when another mount has given the file away.
func TestFormerOwnerHasNoRights(t *testing.T) {
	t.Parallel()
	coherent(t, func(t *testing.T, m *mounts) {
		m.real(t)
		dirs := m.folders(t)
		must(t, unix.Chmod(dirs[0], 0o1777))
		for name, try := range map[string]func(fd int, path string) error{
			"fchmod":   func(fd int, _ string) error { return unix.Fchmod(fd, 0o4755) },
			"fchown":   func(fd int, _ string) error { return unix.Fchown(fd, fixtureOwner, fixtureOwner) },
			"futimens": func(fd int, _ string) error { return unix.Futimes(fd, make([]unix.Timeval, 2)) },
			"ACL":      func(fd int, _ string) error { return unix.Fsetxattr(fd, "system.posix_acl_access", groupACL(5001), 0) },
			"chattr":   func(fd int, _ string) error { return unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, flagNoDump) },
			"unlink":   func(_ int, path string) error { return unix.Unlink(path) },
		} {
			f := createOpen(t, dirs[0]+"/"+name, os.O_RDWR)
			must(t, errors.Join(f.Chown(fixtureOwner, fixtureOwner), os.Chown(dirs[1]+"/"+name, 0, 0)))
			principal{uid: fixtureOwner}.do(t, func() { is(t, name, try(int(f.Fd()), f.Name()), unix.EPERM) })
			_, err := f.Stat()
			must(t, errors.Join(err, try(int(f.Fd()), f.Name())))
		}
	})
}
