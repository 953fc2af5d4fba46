package boltdev

import (
	"errors"
	"os"
	"path/filepath"
)

// dataDir is an open data directory. All files are created, renamed and removed through it, never by the directory's
// path: when a disk that hung wakes up, the path may lead to its replacement.
type dataDir struct {
	*os.Root
	// file is the directory itself, for locks and flushes.
	file *os.File
}

func openDataDir(path string) (*dataDir, error) {
	if path == "" {
		return nil, os.ErrNotExist
	}
	root, err := os.OpenRoot(path + "/") // With the slash, anything but a directory gives ENOTDIR.
	if err != nil {
		return nil, err
	}
	file, err := root.Open(".")
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return &dataDir{Root: root, file: file}, nil
}

// Close also releases the directory's lock.
func (d *dataDir) Close() error { return errors.Join(d.file.Close(), d.Root.Close()) }

// path is a file's name for messages.
func (d *dataDir) path(name string) string { return filepath.Join(d.Name(), name) }

// openNoFollow is OpenFile for a name that must be no symbolic link. os.Root would follow one that stays inside the
// directory.
func (d *dataDir) openNoFollow(name string, flag int) (*os.File, error) {
	fd, err := openat(d.file, name, flag)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: d.path(name), Err: err}
	}
	return os.NewFile(uintptr(fd), d.path(name)), nil
}

// removeFile removes a file if it exists.
func (d *dataDir) removeFile(name string) error {
	if err := d.Remove(name); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (d *dataDir) sync() error { return d.file.Sync() }

func (d *dataDir) syncFile(name string) error {
	f, err := d.openNoFollow(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d *dataDir) entryNames() ([]string, error) {
	f, err := d.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}
