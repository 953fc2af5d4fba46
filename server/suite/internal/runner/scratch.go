package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// scratchBytes is the size of the scratch file system. Only what the tests have stored at a time takes memory.
const scratchBytes = 64 << 30

// mountScratch mounts an empty ext4 in memory, for the tests' temporary directories. A target reports its disk's fill and speed, so on the
// host's disk the results of health checks and the choice of OSTs would depend on the host.
func mountScratch() (dir string, unmount func() error, err error) {
	if os.Getuid() != 0 {
		return "", nil, errors.New("that needs root")
	}
	fd, err := unix.MemfdCreate("scratch", unix.MFD_CLOEXEC)
	if err != nil {
		return "", nil, fmt.Errorf("memfd_create: %w", err)
	}
	image := os.NewFile(uintptr(fd), "scratch")
	defer image.Close() // The loop device holds the memory until the unmount.
	if err := image.Truncate(scratchBytes); err != nil {
		return "", nil, err
	}
	path := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd)
	if err := runTool("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-O", "^has_journal", path); err != nil {
		return "", nil, err
	}
	dir, err = os.MkdirTemp("", "") // A short name, since the paths of sockets below it have a limit.
	if err != nil {
		return "", nil, err
	}
	if err := runTool("mount", "--no-canonicalize", "-t", "ext4", "-o", "loop,discard,noinit_itable", path, dir); err != nil {
		return "", nil, errors.Join(err, os.Remove(dir))
	}
	unmount = func() error { return errors.Join(unix.Unmount(dir, unix.MNT_DETACH), os.Remove(dir)) }
	if err := os.Chmod(dir, 0o777|os.ModeSticky); err != nil {
		return "", nil, errors.Join(err, unmount())
	}
	return dir, unmount, nil
}

func runTool(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}
