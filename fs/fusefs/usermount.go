package fusefs

import (
	"errors"
	"fmt"
	"os"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/client/fusermount"
	"github.com/strakefs/strake/internal/mountpoint"
	"golang.org/x/sys/unix"
)

// mayMount reports whether this process may call mount(2) on dir. The kernel checks that before it finds that the options are missing.
func mayMount(dir string) bool {
	return !errors.Is(unix.Mount("none", dir, mounttab.Strake, 0, ""), os.ErrPermission)
}

// CheckPermission is Check, and also refuses if this process can mount at dir neither by itself nor through fusermount3.
func CheckPermission(dir string) error {
	if err := Check(dir); err != nil || mayMount(dir) {
		return err
	}
	if mountpoint.Blocked(dir) {
		if mountpoint.MountedBy(dir, os.Getuid()) {
			return nil
		}
		return fmt.Errorf("%w: %s holds another user's dead mount: remove it as root (umount -l %s)", ErrMountPoint, dir, dir)
	}
	if err := fusermount.Try(dir); err != nil {
		return fmt.Errorf("cannot mount at %s: %w", dir, err)
	}
	return nil
}

// attach mounts and returns the connection to the kernel, which the caller owns.
func attach(o *MountOptions) (int, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("%w: %w", ErrNoFuse, err)
	}
	if err = mountKernel(fd, o); err == nil {
		return fd, nil
	}
	_ = unix.Close(fd)
	if !errors.Is(err, os.ErrPermission) {
		return -1, err
	}
	return fusermount.Mount(o.Dir, o.Source, userOptions(o))
}

// userOptions are the options for fusermount3. Not all of its versions know strictatime, which the client implements anyway.
func userOptions(o *MountOptions) []string {
	others := o.AllowOther && fusermount.AllowsOther()
	if others != o.AllowOther {
		o.Log.Info("only this user can use the mount, since /etc/fuse.conf lacks user_allow_other", "dir", o.Dir)
	}
	options := []string{"subtype=strake", "default_permissions", fmt.Sprintf("max_read=%d", maxWrite)}
	for name, on := range map[string]bool{
		"allow_other": others, "ro": o.ReadOnly, "noexec": o.NoExec, "noatime": o.NoAtime, "sync": o.Sync, "dirsync": o.DirSync,
	} {
		if on {
			options = append(options, name)
		}
	}
	return options
}
