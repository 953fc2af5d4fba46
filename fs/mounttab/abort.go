package mounttab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// OpenAbort opens the file of fusectl for the FUSE mount of a Device. A write to it makes the mount dead; after the mount's end it does nothing.
func OpenAbort(device string) (*os.File, error) {
	_, minor, ok := strings.Cut(device, ":")
	if !ok {
		return nil, fmt.Errorf("device %q of the mount is not known", device)
	}
	f, err := os.OpenFile(filepath.Join("/sys/fs/fuse/connections", minor, "abort"), os.O_WRONLY, 0)
	if !errors.Is(err, os.ErrNotExist) {
		return f, err
	}
	// Nobody has mounted fusectl here.
	dir, err := os.MkdirTemp("", "strake-fusectl-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(dir)
	if err := unix.Mount("none", dir, "fusectl", 0, ""); err != nil {
		return nil, fmt.Errorf("fusectl: %w", err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	return os.OpenFile(filepath.Join(dir, minor, "abort"), os.O_WRONLY, 0)
}
