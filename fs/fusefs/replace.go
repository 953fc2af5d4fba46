package fusefs

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/internal/client/fusermount"
	"github.com/strakefs/strake/internal/mountpoint"
)

// replace mounts in place of the dead mount at o.Dir, and returns the connection to the kernel. After an error the mount point is
// still blocked.
func replace(o *MountOptions) (int, error) {
	local := mountpoint.OpenLocal(o.Dir)
	defer local.Close()
	fd, err := attachBeneath(o)
	if err != nil {
		o.Log.Debug("cannot mount beneath the dead mount", "dir", o.Dir, "err", err)
		return replaceInTwoSteps(o, local)
	}
	if err := fusermount.Detach(o.Dir); err != nil {
		_ = unix.Close(fd)
		return -1, fmt.Errorf("remove the dead mount: %w", err)
	}
	warnIfHiding(o, local)
	return fd, nil
}

// lateCallTime is how long a call may need after it has found the exposed local directory. The kernel checks the immutable flag only
// after the path walk (may_o_create in Linux's fs/namei.c), and does not show whether a call is between the two.
const lateCallTime = 250 * time.Millisecond

// replaceInTwoSteps unmounts and mounts. Between the two, only the immutable flag keeps writes off the local directory.
func replaceInTwoSteps(o *MountOptions, local mountpoint.Local) (int, error) {
	thaw := local.Freeze()
	defer func() {
		if err := thaw(); err != nil {
			o.Log.Warn("the directory under the mount stays immutable; run chattr -i after umount", "dir", o.Dir, "err", err)
		}
	}()
	if err := fusermount.Detach(o.Dir); err != nil {
		return -1, fmt.Errorf("remove the dead mount: %w", err)
	}
	exposed := mountpoint.OpenLocal(o.Dir) // An ordinary user could not open it under the dead mount.
	defer exposed.Close()
	fd, err := attach(o)
	if err != nil {
		err = errors.Join(err, mountpoint.Block(o.Dir))
	}
	time.Sleep(lateCallTime)
	if err != nil {
		return -1, err
	}
	warnIfHiding(o, exposed)
	return fd, nil
}

// attachAndWarn is attach, and warns if the mount hides something.
func attachAndWarn(o *MountOptions) (int, error) {
	local := mountpoint.OpenLocal(o.Dir)
	defer local.Close()
	fd, err := attach(o)
	if err == nil {
		warnIfHiding(o, local) // After the mount, so that nothing can be added unnoticed.
	}
	return fd, err
}

func warnIfHiding(o *MountOptions, local mountpoint.Local) {
	if name := local.Entry(); name != "" {
		o.Log.Warn("the mount point is not empty, and the mount hides what it holds", "dir", o.Dir, "entry", name)
	}
}

// moveMountBeneath is MOVE_MOUNT_BENEATH of move_mount(2), which Linux has from 6.5 on.
const moveMountBeneath = 0x200

// attachBeneath mounts between the local directory and the mount on it, so that the directory is never exposed.
func attachBeneath(o *MountOptions) (int, error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	mount, err := detachedMount(fd, o)
	if err == nil {
		err = unix.MoveMount(mount, "", unix.AT_FDCWD, o.Dir, unix.MOVE_MOUNT_F_EMPTY_PATH|moveMountBeneath)
		_ = unix.Close(mount)
	}
	if err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// detachedMount makes the mount that mountKernel would, without a place in the tree, and returns its descriptor.
func detachedMount(fd int, o *MountOptions) (int, error) {
	context, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("fsopen: %w", err)
	}
	defer unix.Close(context)
	options := append(kernelOptions(fd, o), "subtype=strake", "source="+o.Source)
	attributes := 0
	for _, f := range mountFlags(o) {
		if !f.on {
			continue
		}
		attributes |= f.attribute
		if f.option != "" {
			options = append(options, f.option)
		}
	}
	if o.StrictAtime { // It wins in mount(2), and fsmount(2) refuses both.
		attributes &^= unix.MOUNT_ATTR_NOATIME
	}
	for _, option := range options {
		if key, value, hasValue := strings.Cut(option, "="); hasValue {
			err = unix.FsconfigSetString(context, key, value)
		} else {
			err = unix.FsconfigSetFlag(context, key)
		}
		if err != nil {
			return -1, fmt.Errorf("option %s: %w", option, err)
		}
	}
	if err := unix.FsconfigCreate(context); err != nil {
		return -1, fmt.Errorf("fsconfig: %w", err)
	}
	return unix.Fsmount(context, unix.FSMOUNT_CLOEXEC, attributes)
}
