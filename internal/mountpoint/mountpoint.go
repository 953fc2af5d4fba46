package mountpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/client/fusermount"
)

// Guard says when a client that stops leaves its mount point blocked.
type Guard uint8

const (
	// GuardNever unmounts.
	GuardNever Guard = iota
	// GuardIfBusy blocks a mount that is in use, and unmounts an idle one.
	GuardIfBusy
	// GuardAlways blocks.
	GuardAlways
)

// Resolve returns dir as the kernel's table of mounts names it. Unlike filepath.EvalSymlinks it works on a blocked mount point.
func Resolve(dir string) (string, error) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", &os.PathError{Op: "open", Path: dir, Err: err}
	}
	defer unix.Close(fd)
	real, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
	if err != nil { // Without /proc there is no table to match.
		return filepath.Abs(dir)
	}
	return real, nil
}

// top returns the topmost mount at dir.
func top(dir string) (mounttab.Entry, bool) {
	real, err := Resolve(dir)
	if err != nil {
		return mounttab.Entry{}, false
	}
	return mounttab.At(real)
}

// Blocked reports whether dir holds a dead mount. It waits up to two seconds for a live one that does not reply.
func Blocked(dir string) bool {
	e, _ := top(dir)
	return e.Dead()
}

// MountedBy reports whether the FUSE mount at dir is that of the user uid, who may then remove it without privileges.
func MountedBy(dir string, uid int) bool {
	e, _ := top(dir)
	return slices.Contains(e.Options, "user_id="+strconv.Itoa(uid))
}

// Automounted reports whether an automounter owns dir, a resolved path. It then refuses local writes by itself, and a dead mount
// would only keep it from mounting again.
func Automounted(dir string) bool {
	var holder mounttab.Entry // the mount that contains dir
	for _, e := range mounttab.All() {
		if e.Dir == dir && e.Type == mounttab.Trigger {
			return true
		}
		contains := strings.HasPrefix(dir, strings.TrimSuffix(e.Dir, "/")+"/")
		if contains && len(e.Dir) >= len(holder.Dir) {
			holder = e
		}
	}
	return holder.Type == mounttab.Trigger
}

// Block puts a dead mount on dir, unless something is mounted there or an automounter owns it.
func Block(dir string) error {
	real, err := Resolve(dir)
	if err != nil {
		return err
	}
	if _, mounted := mounttab.At(real); mounted || Automounted(real) {
		return nil
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("block %s: /dev/fuse: %w", dir, err)
	}
	defer unix.Close(fd) // The mount is dead from here on.
	const source = "strake"
	data := fmt.Sprintf("fd=%d,rootmode=%o,user_id=%d,group_id=%d,allow_other", fd, unix.S_IFDIR, os.Geteuid(), os.Getegid())
	err = unix.Mount(source, real, mounttab.Strake, unix.MS_NOSUID|unix.MS_NODEV, data)
	if errors.Is(err, os.ErrPermission) {
		var connection int
		connection, err = fusermount.Mount(real, source, []string{"subtype=strake"})
		if err == nil {
			err = unix.Close(connection)
		}
	}
	if err != nil {
		return fmt.Errorf("block %s: %w", dir, err)
	}
	return nil
}
