package boltdev

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// CheckPresent fails if the database or a directory of objects was deleted or replaced under the open device. Writes
// to them would go on succeeding, and be lost at the next start. It may wait for the disk, and leaves the disk's own
// errors to those who read and write.
func (d *Device) CheckPresent() error {
	if !d.nameMu.TryLock() { // The device is replacing the database itself.
		return nil
	}
	defer d.nameMu.Unlock()
	if d.Err() != nil {
		return nil
	}
	if err := d.checkName(dbName, d.file); err != nil {
		return err
	}
	if err := d.checkName(objectsName, d.objects.root); err != nil {
		return err
	}
	if !d.objects.mu.TryLock() { // A wait would count against the disk. The next check looks again.
		return nil
	}
	dirs := maps.Clone(d.objects.fds)
	d.objects.mu.Unlock()
	for k, dir := range dirs {
		name := fmt.Sprintf("%d/d%d", k.group, k.index)
		if leadsTo(d.objects.root, name, dir) { // An idle OST does this for each directory in every second.
			continue
		}
		if err := d.checkName(filepath.Join(objectsName, name), dir); err != nil {
			return err
		}
	}
	return nil
}

// leadsTo reports whether a name below an open directory is certainly that of an open file.
func leadsTo(parent *os.File, name string, file *os.File) bool {
	var named, open unix.Stat_t
	if unix.Fstatat(int(parent.Fd()), name, &named, 0) != nil || unix.Fstat(int(file.Fd()), &open) != nil {
		return false
	}
	return named.Dev == open.Dev && named.Ino == open.Ino
}

// checkName fails if a name in the data directory is known not to lead to an open file any more.
func (d *Device) checkName(name string, file *os.File) error {
	path := filepath.Join(d.o.Dir, name)
	named, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s has been deleted", path)
	}
	open, openErr := file.Stat()
	if err == nil && openErr == nil && !os.SameFile(named, open) {
		return fmt.Errorf("%s has been replaced", path)
	}
	return nil
}
