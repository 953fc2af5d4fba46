package boltdev

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// ErrSymlink says that something in a data folder is a symbolic link. None is followed: who could put it there would read and write
// elsewhere with the server's rights. The data folder itself may be one.
var ErrSymlink = errors.New("a symbolic link, which is not followed in a data folder (put the real thing there, or use a bind mount)")

// noSymlink is ErrSymlink if path is one. It is for the sentence: what protects is O_NOFOLLOW.
func noSymlink(path string) error {
	if info, err := os.Lstat(path); err == nil && info.Mode()&os.ModeSymlink != 0 {
		return fmt.Errorf("%s is %w", path, ErrSymlink)
	}
	return nil
}

// openIn opens a name in a folder of objects, unless it is a symbolic link.
func (o *objects) openIn(dir *os.File, name string, flags int) (int, error) {
	fd, err := openat(dir, name, flags)
	if err == unix.ELOOP || err == unix.ENOTDIR {
		if link := noSymlink(filepath.Join(dir.Name(), name)); link != nil {
			o.d.stats.symlinks.Note("symbolic link refused", "error", link)
			return -1, link
		}
	}
	return fd, err
}

// openFolder opens a folder of objects step by step from O, and makes what is missing if make is set.
func (o *objects) openFolder(k folder, make bool) (*os.File, error) {
	group, err := o.step(o.root, strconv.FormatUint(uint64(k.group), 10), make)
	if err != nil {
		return nil, err
	}
	defer group.Close()
	return o.step(group, "d"+strconv.Itoa(int(k.index)), make)
}

func (o *objects) step(dir *os.File, name string, make bool) (*os.File, error) {
	path := filepath.Join(dir.Name(), name)
	if make {
		err := retry(func() error { return unix.Mkdirat(int(dir.Fd()), name, 0o700) })
		if err == nil { // Rare, and then at once durable: a flush need not think of the folders above.
			err = dir.Sync()
		}
		if err != nil && err != unix.EEXIST {
			return nil, o.wrap("folder "+path, err)
		}
	}
	fd, err := o.openIn(dir, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	if make {
		if err := o.giveToOwner(fd); err != nil {
			return nil, errors.Join(o.wrap("folder "+path, err), unix.Close(fd))
		}
	}
	return os.NewFile(uintptr(fd), path), nil
}
