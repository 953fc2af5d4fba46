package lfs

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// errNoLayoutHere refuses what is neither a file nor a folder.
var errNoLayoutHere = errors.New("neither a file nor a folder: only these have a layout")

// applyLayout gives what is at a path a layout. Symlinks are followed. mode is that of a file that is created, -1 for the umask's.
func applyLayout(path string, l *layout.Layout, mode int) error {
	fi, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return createWith(path, l, mode)
	}
	if err != nil {
		return err
	}
	if !fi.IsDir() && !fi.Mode().IsRegular() {
		return errNoLayoutHere
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	if err := checkOSTs(path, l); err != nil {
		return err
	}
	return setLayout(path, l)
}

// createWith creates an empty file with a layout, or nothing. The file is made without opening it, since the layout of
// one that was opened for writing is settled.
func createWith(path string, l *layout.Layout, mode int) error {
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return err
	}
	if err := checkOSTs(parent, l); err != nil {
		return err
	}
	if strings.HasSuffix(path, "/") {
		return unix.ENOENT
	}
	if err := again(func() error { return unix.Mknod(path, unix.S_IFREG|firstMode(mode, 0o666), 0) }); err != nil {
		return err
	}
	err = setLayout(path, l)
	if err == nil && mode >= 0 {
		err = again(func() error { return unix.Chmod(path, uint32(mode)) })
	}
	if err != nil {
		if bad := discard(path); bad != nil {
			return errors.Join(err, fmt.Errorf("and the file is left behind with the default layout: %w", bad))
		}
	}
	return err
}

// discard removes a file that this command has made, past the trash. There it would stand before a user's removed file of that name.
func discard(path string) error {
	temporary := filepath.Join(filepath.Dir(path), virtual.MigratePrefix+rand.Text())
	if again(func() error { return unix.Rename(path, temporary) }) != nil {
		temporary = path
	}
	return again(func() error { return unix.Unlink(temporary) })
}

// deleteDefault makes a folder follow the file system's default layout.
func deleteDefault(path string) error {
	fi, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !fi.IsDir() {
		return errors.New("not a folder: only a folder's default layout can be deleted")
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	if _, err := getFID(path); err != nil {
		return err
	}
	return removeLayout(path)
}

// checkOSTs refuses a layout that names OSTs or pools which the file system of path does not have.
func checkOSTs(path string, l *layout.Layout) error {
	info, err := getInfo(path)
	if err != nil {
		return err
	}
	for i := range l.Components {
		c := &l.Components[i]
		named := c.Wanted
		if len(named) == 0 && c.StripeOffset >= 0 {
			named = []layout.OSTIndex{layout.OSTIndex(c.StripeOffset)}
		}
		for _, o := range named {
			if !slices.ContainsFunc(info.Targets, func(t virtual.Target) bool {
				return t.Kind == virtual.KindOST && t.Index == uint32(o)
			}) {
				return fmt.Errorf("there is no OST with index %d (lfs osts lists them)", o)
			}
		}
		if err := checkPool(path, c.Pool, named); err != nil {
			return err
		}
		for _, m := range c.Mirrors {
			if err := checkPool(path, m.Pool, named); err != nil {
				return err
			}
			named = nil // They are for the first mirror.
		}
	}
	return nil
}

// checkPool refuses a pool that is not there or empty, and OSTs outside it.
func checkPool(path, pool string, named []layout.OSTIndex) error {
	if pool == "" || pool == layout.PoolNone {
		return nil
	}
	osts, err := getPool(path, pool)
	if err != nil {
		return err
	}
	if len(osts) == 0 {
		return fmt.Errorf("the pool %s has no OSTs", safe(pool))
	}
	for _, o := range named {
		if !slices.Contains(osts, o) {
			return fmt.Errorf("OST %d is not in the pool %s", o, safe(pool))
		}
	}
	return nil
}

// layoutOf reads the layout of a path; a symlink is followed.
func layoutOf(path string) (*layout.Layout, error) {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	l, err := getLayout(real)
	if errors.Is(err, errNoValue) {
		err = errors.New("has no layout of its own")
	}
	return l, err
}
